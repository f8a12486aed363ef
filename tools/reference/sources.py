"""The product's source files, for what cannot be found by importing it."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[2]


def modules_matching(pattern: str) -> Iterator[tuple[str, ast.Module]]:
    """Yield the relative path and syntax tree of each module of the core and the apps that contains a pattern."""
    for top in ("nfvportal", "apps"):
        for path in sorted((ROOT / top).rglob("*.py")):
            source = path.read_text(encoding="utf-8")
            if re.search(pattern, source):
                yield path.relative_to(ROOT).as_posix(), ast.parse(source)
