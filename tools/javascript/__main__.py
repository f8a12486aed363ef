"""Lint JavaScript with Biome, and check the types of source files with tsc.

The files in ``unchecked.txt`` predate these checks and are exempt. Both tools are native programs and need no Node.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Final

HERE: Final = Path(__file__).resolve().parent
FOLDERS: Final = ("apps", "examples", "nfvportal", "static", "templates", "tests", "tools")
UNCHECKED: Final = frozenset((HERE / "unchecked.txt").read_text().splitlines())


def scripts(root: Path) -> Iterator[str]:
    """Yield the JavaScript files of a checkout, relative to it, whether or not git tracks them."""
    for top in FOLDERS:
        for folder, children, names in os.walk(root / top):
            children[:] = [name for name in children if name != "node_modules" and not name.startswith(".")]
            for name in names:
                if name.endswith((".js", ".mjs", ".cjs")):
                    yield str(Path(folder, name).relative_to(root))


def _failure(program: str, arguments: Sequence[str | Path], root: Path) -> str:
    """Run the installed program that matches a pattern. Return its output if it fails, otherwise an empty text."""
    if not (found := sorted((HERE / "node_modules").glob(program))):
        sys.exit(f"{Path(program).name} is not installed. Run make lint, which installs it.")
    done = subprocess.run([found[0], *arguments], cwd=root, text=True, capture_output=True, check=False)
    if done.returncode == 0:
        return ""
    return done.stdout + done.stderr or f"{found[0].name} failed with exit code {done.returncode}\n"


def lint_errors(root: Path, files: Sequence[str]) -> str:
    """Return the violations of Biome's rules."""
    options = ["--config-path", str(HERE), "--error-on-warnings", "--colors=off"]
    return _failure("@biomejs/cli-*/biome", ["lint", *options, *files], root)


def type_errors(root: Path, files: Sequence[str], exempt: Collection[str]) -> str:
    """Return tsc's errors. It also checks the exempt files that these import; those errors are left out."""
    with tempfile.TemporaryDirectory() as folder:
        project = Path(folder, "tsconfig.json")
        paths = [str(root / name) for name in files]
        project.write_text(json.dumps({"extends": str(HERE / "tsconfig.json"), "files": paths}))
        output = _failure(
            "@typescript/typescript-*/lib/tsc", ["--project", project, "--pretty", "false"], root
        )
    # An error starts with "path(line,column)", and its further lines are indented.
    errors = re.split(r"(?m)^(?=\S)", output)
    return "".join(error for error in errors if error.partition("(")[0] not in exempt)


def main(root: Path = HERE.parents[1], exempt: Collection[str] = UNCHECKED) -> int:
    """Check a checkout and print the errors; return the exit code."""
    files = sorted(name for name in scripts(root) if name not in exempt)
    sources = [name for name in files if not name.startswith("tests/")]
    errors = lint_errors(root, files) if files else ""
    errors += type_errors(root, sources, exempt) if sources else ""
    print(
        f"{errors}JavaScript files: {len(files)} linted, {len(sources)} type-checked, {len(exempt)} exempt."
    )
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main())
