"""Small wheels for a folder that stands in for PyPI, and environments that another Python has left behind."""

import sys
import sysconfig
import zipfile
from collections.abc import Mapping
from pathlib import Path

OUR_PYTHON = f"python{sysconfig.get_python_version()}"
OTHER_VERSION = f"3.{sys.version_info.minor - 1}"


def write_wheel(index: Path, name: str, version: str, files: Mapping[str, str], needs: str = "") -> None:
    info = f"{name}-{version}.dist-info"
    requirement = f"Requires-Dist: {needs}\n" if needs else ""
    contents = {
        **files,
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{requirement}",
        f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    contents[f"{info}/RECORD"] = "".join(f"{path},,\n" for path in (*contents, f"{info}/RECORD"))
    index.mkdir(exist_ok=True)
    with zipfile.ZipFile(index / f"{name}-{version}-py3-none-any.whl", "w") as wheel:
        for path, text in contents.items():
            wheel.writestr(path, text)


def only_from(index: Path) -> dict[str, str]:
    """Return the variables that make pip use this folder alone."""
    return {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(index)}


def give_to_another_python(environment: Path) -> Path:
    """Make an environment look as it does after the system's Python was replaced; return its old packages."""
    old = environment / f"lib/python{OTHER_VERSION}"
    (environment / "lib" / OUR_PYTHON).rename(old)
    settings = environment / "pyvenv.cfg"
    version = f"version = {sysconfig.get_python_version()}"
    settings.write_text(settings.read_text().replace(version, f"version = {OTHER_VERSION}"))
    return old / "site-packages"
