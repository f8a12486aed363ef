"""All tests. Where an assert of what they share fails, it says what it compared, as their own do."""

import sys
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[1]

if pytest := sys.modules.get("pytest"):  # processes that tests start do without
    FOLDERS = [place.name for place in Path(__file__).parent.iterdir() if place.is_dir()]
    pytest.register_assert_rewrite(*(f"{__name__}.{name}" for name in FOLDERS))
