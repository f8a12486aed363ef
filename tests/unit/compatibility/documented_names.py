"""The Python names that the documentation of a source tree names, as ``module:attribute``."""

import ast
import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

QUOTED = re.compile(r"`(\w+)(?:\.(\w+))?(?:\.\w+)*(\([^`]*\))?`")
DOTTED = re.compile(r"`((?:nfvportal|apps)(?:\.\w+)+)(?:\([^`]*\))?`")
IMPORT = re.compile(r"^ *(?:>>> )?from ((?:nfvportal|apps)[\w.]*) import ([\w, ]+)$", re.MULTILINE)
# A table's cell such as "`module`: `Name`, `other`".
LISTED = re.compile(r"`((?:nfvportal|apps)[\w.]*)`: ((?:`\w+`(?:, )?)+)")
# Modules whose ``__all__`` is public.
PUBLIC_MODULES = ("nfvportal.plugins", "nfvportal.sdk", "nfvportal.sdk.nf")
# Documented by their use: they are what a method or an attribute of a public class returns.
RETURNED = ("nfvportal.sdk.nf_state:State", "nfvportal.sdk.store.view:ChangeFeed")
Definition = ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef


def exported_names(tree: Path) -> set[str]:
    """Return the names in ``__all__`` of the public modules."""
    names = set()
    for module in PUBLIC_MODULES:
        stem = tree / module.replace(".", "/")
        for path in filter(Path.exists, (stem / "__init__.py", stem.with_suffix(".py"))):
            for node in ast.parse(path.read_text()).body:
                if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "__all__":
                    names |= {f"{module}:{name}" for name in ast.literal_eval(node.value)}
    return names


def listed_names(text: str) -> set[str]:
    """Return the names that a text lists after their module."""
    return {f"{module}:{name}" for module, row in LISTED.findall(text) for name in re.findall(r"\w+", row)}


def imported_names(folder: Path) -> set[str]:
    """Return what the Python files in a folder import from the product. A whole module ends with a colon."""
    names = set()
    for node in (node for path in folder.rglob("*.py") for node in ast.walk(ast.parse(path.read_text()))):
        if isinstance(node, ast.ImportFrom) and not node.level:
            names |= {f"{node.module}:{alias.name}" for alias in node.names}
        elif isinstance(node, ast.Import):
            names |= {f"{alias.name}:" for alias in node.names}
    return {name for name in names if re.match(r"(nfvportal|apps)[.:]", name)}


def contract_names(tree: Path) -> list[str]:
    """Return the names that other packages build on: those of the manual, the public modules and the examples.

    The maps of the code, outside ``docs/``, also name internal functions, whose arguments are free to change.
    """
    exported = exported_names(tree)
    # A name that a public package exports may move between the modules of that package.
    documented = {
        name for name in documented_names(tree, "docs") if re.sub(r"\.\w+:", ":", name) not in exported
    }
    names = {*documented, *exported, *imported_names(tree / "examples"), *RETURNED}
    return sorted(
        name for name in names if "." not in name.partition(":")[2]
    )  # members come with their class


def documented_names(tree: Path, under: str = "") -> list[str]:
    """Return what examples import, and the dotted names, classes, methods and ``functions()`` that the text quotes.

    A quoted name counts if exactly one module in the document's folder defines it. A path of a source file is no name.
    """
    definitions = defaultdict(list)
    for path in (path for top in ("nfvportal", "apps") for path in (tree / top).rglob("*.py")):
        for node in ast.parse(path.read_text()).body:
            if isinstance(node, Definition) and not (path.name == "tasks.py" or node.name.startswith("_")):
                definitions[node.name].append((path, node))
    # The manual quotes methods of the SDK without their class; a function of the same name is not meant.
    for path in (tree / "nfvportal/sdk").rglob("*.py"):
        for method in re.findall(r"^    def (\w+)", path.read_text(), re.MULTILINE):
            definitions.pop(method, None)
    names = set()
    for document in (tree / under).rglob("*.md"):
        if document.name in ("CHANGELOG.md", "deprecations.md", "module-paths.md"):
            continue
        text = document.read_text()
        names |= listed_names(text)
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
