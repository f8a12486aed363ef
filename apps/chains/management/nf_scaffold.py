"""Writes the package of ``nfvportal nf new`` from the files in ``nf_template``."""

import re
from pathlib import Path
from string import Template
from typing import Final

from apps.chains.agent.server.installed_types import name_error
from nfvportal.common.errors import InvalidInputError

_TEMPLATES: Final = Path(__file__).with_name("nf_template")


def write_package(name: str, folder: Path) -> list[Path]:
    """Write a package into a new or empty folder, and return its files."""
    if error := name_error(name):
        raise InvalidInputError("", error)
    if not name[0].isalpha():
        raise InvalidInputError("", "the name must start with a letter")
    if folder.exists() and any(folder.iterdir()):
        raise InvalidInputError("", f"{folder} is not empty; choose another with --directory")
    words = re.findall("[a-z0-9]+", name)
    module = "_".join(("nfvportal", *words))
    values = {
        "name": name,
        "module": module,
        "distribution": module.replace("_", "-"),
        "class_name": "".join(map(str.capitalize, words)) + "Nf",
        "title": " ".join(words).capitalize(),
    }
    targets = {
        "pyproject.toml": folder / "pyproject.toml",
        "init.py": folder / module / "__init__.py",
        "nf.py": folder / module / "nf.py",
        "tests.py": folder / "tests" / "test_nf.py",
    }
    for template, path in targets.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(Template((_TEMPLATES / f"{template}.tmpl").read_text()).substitute(values))
    return list(targets.values())
