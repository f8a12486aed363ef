#!python
"""The ``nfvportal`` command. It is installed as a script, so it runs even when Python no longer finds the package."""

import sys
import sysconfig
from pathlib import Path

_CHECKOUT_ADVICE = "Run `make setup` in {checkout}."
_PACKAGE_ADVICE = """\
Install nfvportal {version} for this Python. SOURCE is its wheel, or git+ and its repository's URL. Your data is kept.
  python3 -m venv {environment}
  {environment}/bin/pip install SOURCE
Then install your own apps again. On a production server, finish with: nfvportal install NAME"""


def other_python_problem(environment: Path) -> str:
    """Return what to do if an environment has the portal only for another version of Python; otherwise nothing."""
    ours = sysconfig.get_python_version()
    is_checkout = (environment / "stamp.place").exists()
    found = {
        package.parents[1].name.removeprefix("python"): package
        for package in environment.glob(
            f"lib/python*/site-packages/{'django' if is_checkout else 'nfvportal'}"
        )
    }
    if not found or ours in found:
        return ""
    theirs, package = max(found.items(), key=lambda item: item[1].stat().st_mtime)
    records = package.parent.glob("nfvportal-*.dist-info")
    version = next((record.stem.removeprefix("nfvportal-") for record in records), "again")
    advice = _CHECKOUT_ADVICE if is_checkout else _PACKAGE_ADVICE
    return (
        f"nfvportal cannot start: the packages in {environment} are for Python {theirs}, but Python is now {ours}.\n"
        + advice.format(checkout=environment.parent, environment=environment, version=version)
    )


def main() -> None:
    """Run the command in ``sys.argv``."""
    if sys.prefix != sys.base_prefix and (problem := other_python_problem(Path(sys.prefix))):
        sys.exit(problem)
    from nfvportal import cli

    cli.main()


if __name__ == "__main__":
    main()
