"""``settings.md``: every setting that the code reads, with the code's own default."""

import ast
import re
from collections.abc import Iterator, Mapping
from typing import Final

from nfvportal.plugins.registry import registry
from tools.reference.markdown import UndocumentedError, codes, sentence, table
from tools.reference.setting_descriptions import (
    AGENT_ENVIRONMENT,
    PORTAL_ENVIRONMENT,
    STORED,
    SYSTEM_VARIABLES,
    Described,
)
from tools.reference.sources import ROOT, modules_matching

INTRO: Final = """\
Look up a setting of the portal or an agent. Settings of individual objects, such as a probe interval, are on their pages in the portal.

| Where | How |
|---|---|
| Production server | Add the name in lower case to `settings.json`, such as `"log_level": "DEBUG"`, and [restart](../install.md#change-a-setting). |
| `nfvportal up`, `make run`, other commands | Set an environment variable, such as `LOG_LEVEL=DEBUG make run`. |

The environment overrides the file, and an empty value selects the default. Lists are comma-separated. A switch is `true` or
`false`; `1`, `0`, `yes`, `no`, `on` and `off` work too.

An invalid value stops the start, and so does an unknown or duplicate key in `settings.json`. The message names the file, line and setting.
Keys that start with `_` are comments. Settings of a disabled app are ignored, and so are those that a removed app had used."""
AGENTS: Final = """\
An agent has no settings file: it gets its configuration from the portal, and its identity from its
[command line](commands.md#agent). To set a variable for the service, use `systemctl edit nfvportal-agent`."""
ENVIRONMENT_READ: Final = re.compile(r"(os\.getenv|.*(env|environ|environment)\.get)")


def page() -> Iterator[str]:
    """Yield the page's blocks.

    Raises:
        UndocumentedError: the code reads a setting that has no description, or no longer reads one that has.
    """
    defaults, variables = _names_read()
    described = {name for section in STORED.values() for name in section}
    wrong = defaults.keys() ^ described
    wrong |= (variables - described - SYSTEM_VARIABLES) ^ {*PORTAL_ENVIRONMENT, *AGENT_ENVIRONMENT}
    if wrong:
        raise UndocumentedError(
            f"add or remove {codes(sorted(wrong))} in tools/reference/setting_descriptions.py"
        )
    yield from ("# Settings", INTRO)
    for title, section in STORED.items():
        yield from (f"## {title}", _table(section, defaults))
    for app in registry().manifests:
        if app.settings:
            section = {
                name: Described(sentence(setting.description), f"`{setting.default}`".replace("``", "none"))
                for name, setting in app.settings.items()
            }
            title = app.title if app.name in registry().apps else "Devices"
            yield from (f"## {title}", _table(section, {}))
    yield from (
        "## Environment only",
        "These cannot be set in `settings.json`.",
        _table(PORTAL_ENVIRONMENT, {}),
    )
    yield from ("## Agents", AGENTS, _table(AGENT_ENVIRONMENT, {}))


def _table(section: Mapping[str, Described], defaults: Mapping[str, ast.expr | None]) -> str:
    rows = [
        (f"`{name}`", described.default or _default(name, defaults.get(name)), described.meaning)
        for name, described in section.items()
    ]
    return table(("Setting", "Default", "Meaning"), rows)


def _default(name: str, node: ast.expr | None) -> str:
    if node is None:
        return "none"
    if not isinstance(node, ast.Constant):
        raise UndocumentedError(f"describe the computed default of {name} in setting_descriptions.py")
    if isinstance(node.value, bool):
        return "on" if node.value else "off"
    return codes([node.value])


def _names_read() -> tuple[dict[str, ast.expr | None], set[str]]:
    """Return the default of each name read with ``setting`` or ``flag``, and the names read from the environment."""
    defaults: dict[str, ast.expr | None] = {}
    variables = set(re.findall(r"\$\{([A-Z_]+):-", (ROOT / "templates/inventory/join.sh").read_text()))
    for _, module in modules_matching(r"\b(setting|flag)\(|env(iron|ironment)?(\.get\(|\[)|getenv\("):
        for node in ast.walk(module):
            match node:
                case ast.Call(args=[ast.Constant(value=str(name)), *rest]) if name.isupper():
                    function = ast.unparse(node.func)
                    if function.rpartition(".")[2] in {"setting", "flag"}:
                        given = [*rest, *(keyword.value for keyword in node.keywords)]
                        defaults[name] = given[0] if given else defaults.get(name)
                    elif ENVIRONMENT_READ.fullmatch(function):
                        variables.add(name)
                case ast.Subscript(ast.Attribute(attr="environ"), ast.Constant(value=str(name)), ast.Load()):
                    variables.add(name)
    return defaults, variables
