"""The Python names that the documentation of a source tree names, as ``module:attribute``."""

import ast
import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

QUOTED = re.compile(r"`(\w+)(?:\.(\w+))?(?:\.\w+)*(\([^`]*\))?`")
DOTTED = re.compile(r"`((?:nfvportal|apps)(?:\.\w+)+)(?:\([^`]*\))?`")
IMPORT = re.compile(r"^ *(?:>>> )?from ((?:nfvportal|apps)[\w.]*) import ([\w, ]+)$", re.MULTILINE)
Definition = ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef


def documented_names(tree: Path) -> list[str]:
    """Return what examples import, and the dotted names, classes, methods and ``functions()`` that the text quotes.

    A quoted name counts if exactly one module in the document's folder defines it. A path of a source file is no name.
    """
    definitions = defaultdict(list)
    for path in (path for top in ("nfvportal", "apps") for path in (tree / top).rglob("*.py")):
        for node in ast.parse(path.read_text()).body:
            if isinstance(node, Definition) and not (path.name == "tasks.py" or node.name.startswith("_")):
                definitions[node.name].append((path, node))
    names = set()
    for document in tree.rglob("*.md"):
        if document.name == "CHANGELOG.md":
            continue
        text = document.read_text()
        names |= {
            f"{module}:{name.split()[0]}" for module, row in IMPORT.findall(text) for name in row.split(",")
        }
        for module, _, name in (dotted.rpartition(".") for dotted in DOTTED.findall(text)):
            if (tree / f"{module.replace('.', '/')}.py").exists():
                names.add(f"{module}:{name}")
        folder = document.parent if document.parent != tree / "docs" else tree
        for paragraph in text.split("\n\n"):
            names |= set(_quoted(paragraph, definitions, folder, tree))
    return sorted(names)


def _quoted(paragraph: str, definitions: dict, folder: Path, tree: Path) -> Iterator[str]:
    quotes = QUOTED.findall(paragraph)
    for name, _, call in quotes:
        found = [(path, node) for path, node in definitions.get(name, ()) if path.is_relative_to(folder)]
        if len(found) != 1:
            continue
        ((path, node),) = found
        module = ".".join(path.relative_to(tree).with_suffix("").parts).removesuffix(".__init__")
        if isinstance(node, ast.ClassDef):
            yield f"{module}:{name}"
            members = {member.name for member in node.body if isinstance(member, Definition)}
            named = {
                member if owner == name else owner
                for owner, member, _ in quotes
                if owner == name or not member
            }
            yield from (f"{module}:{name}.{member}" for member in members & named if member[0] != "_")
        elif call:
            yield f"{module}:{name}"
