"""What modules load at run time. The static import rules are checked by import-linter in ``make test``."""

import doctest
import importlib
import json
import subprocess
import sys

import pytest

from tests import CHECKOUT
from tests.support.examples import repetitions

pytestmark = pytest.mark.slow


# Files that run in processes without Django, or stay pure so that their tests need none.
PURE_FILES = (
    "apps/*/engine/**/*.py",
    "apps/*/formats/*.py",
    "apps/*/agent/*.py",
    "apps/wan/*/engine/*.py",
    "apps/wan/*/agent/**/*.py",
    "apps/wan/*/settings.py",
    "nfvportal/datapath/linux/*.py",
    "nfvportal/common/*.py",
    "nfvportal/datapath/plane/*.py",
    "nfvportal/lab/traffic/role.py",
    "nfvportal/portal/fleet/southbound/session.py",
    "nfvportal/*/__main__.py",
)
PURE_MODULES = sorted(
    ".".join(path.relative_to(CHECKOUT).with_suffix("").parts)
    for pattern in PURE_FILES
    for path in CHECKOUT.glob(pattern)
    if path.name != "__init__.py"
)


# Imports each group of modules in a fork of its own and prints the first problem of each group. The libraries that
# take seconds to import, and are no framework, are loaded once before.
LOADER = """
import importlib, json, os, sys
import highspy, numba, numpy
def problem(modules):
    for module in modules:
        try:
            importlib.import_module(module)
        except BaseException as error:
            return f"{module} raises {error!r}"
        if found := {"django", "celery", "channels", "kombu"} & sys.modules.keys():
            return f"{module} loads {sorted(found)}"
    return "ok"
for group in json.load(sys.stdin):
    if not os.fork():
        print(problem(group), flush=True)
        os._exit(0)
    os.wait()
"""


def test_pure_modules_load_no_framework() -> None:
    """Importing an engine, an agent role or the lab loads neither Django nor Celery.

    One process for all modules finds every such import. The reverse order, and in the long run one process per module,
    also find modules that can only be imported after another.
    """
    groups = repetitions([PURE_MODULES, PURE_MODULES[::-1]], long=[[module] for module in PURE_MODULES])
    done = subprocess.run(
        [sys.executable, "-c", LOADER],
        input=json.dumps(groups), cwd=CHECKOUT, capture_output=True, text=True, timeout=1800, check=False,
    )  # fmt: skip
    assert done.stdout.splitlines() == ["ok"] * len(groups), done.stderr


def test_the_web_process_loads_no_compiler() -> None:
    """It costs every start most of a second; only workers read packets."""
    code = "import sys, nfvportal.asgi, nfvportal.urls; print('numba' in sys.modules)"
    done = subprocess.run(
        [sys.executable, "-c", code], cwd=CHECKOUT, capture_output=True, text=True, timeout=120, check=False
    )
    assert done.stdout.split() == ["False"], done.stderr


def test_examples_in_docstrings_are_true() -> None:
    """Of all engines and of the library."""
    modules = [
        importlib.import_module(name) for name in PURE_MODULES if ".engine." in name or ".common." in name
    ]
    results = {module.__name__: doctest.testmod(module) for module in modules}
    assert [name for name, result in results.items() if result.failed] == []
    assert sum(result.attempted for result in results.values()) >= 10


def test_no_psycopg3_in_the_environment() -> None:
    """Django would silently prefer it to psycopg2."""
    done = subprocess.run([sys.executable, "-c", "import psycopg"], capture_output=True, check=False)
    assert done.returncode != 0
