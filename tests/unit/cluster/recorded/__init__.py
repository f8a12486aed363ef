"""Responses of real controllers and etcd members. ``make test-controllers RECORD=1`` rewrites them."""

import json
import re
from pathlib import Path

FOLDER = Path(__file__).parent


def recorded(name):
    """Return a file, with the members m1 to m3 moved to 127.0.0.2 to 127.0.0.4."""
    text = (FOLDER / f"{name}.json").read_text()
    return json.loads(re.sub(r"10\.77\.(\d)\.10", lambda found: f"127.0.0.{int(found[1]) + 1}", text))


def replayed(responses):
    """Return the ``tell`` of ``controllers_run`` for one recorded situation."""
    return lambda host, path: responses.get(f"m{int(host[-1]) - 1}", {}).get(path)
