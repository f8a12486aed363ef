"""Print the public interface of the nfvportal in the current directory, as JSON. Needs no database.

It runs as a script inside any release, so it imports nothing from ``tests`` and observes behaviour where it can: the
URL resolver, the OpenAPI schema, the argument parsers, the environment variables that are read, and ``/metrics``.
Its arguments are the Python names whose signatures it reports.
"""

import argparse
import contextlib
import dataclasses
import dis
import enum
import inspect
import json
import os
import re
import runpy
import sys
from pathlib import Path
from pkgutil import resolve_name
from unittest import mock

# Programs that a user starts other than through Django's commands: name -> module, and its first arguments.
PROGRAMS = {
    "python -m nfvportal.agent": ("nfvportal.agent", []),
    "python -m nfvportal.agent.join": ("nfvportal.agent.join", []),
    "python -m nfvportal.lab": ("nfvportal.lab", []),
    "python -m nfvportal.lab.traffic": ("nfvportal.lab.traffic", []),
    "python -m apps.cluster.agent.raft_node": ("apps.cluster.agent.raft_node", []),
    "manage.py associate": ("manage", ["associate"]),
}
# Set by a process of the product for its own child; not a setting.
INTERNAL_VARIABLES = {"NFV_MAKES_LOOPS"}
# These read no setting and are slow to import, so they stay loaded between the runs of the settings module.
WITHOUT_SETTINGS = re.compile(
    r"nfvportal\.(aliases|common|datapath|"
    r"plugins\.(explain|manifest|overview|schema|site_removal|timeline))\b"
    r"|apps\.\w+\.(engine|declarations)\b"
)
SCHEMA_KEYS = {"$ref", "type", "nullable", "enum", "required"}
PROTOCOL_METHODS = {"__enter__", "__exit__", "__aenter__", "__aexit__", "__iter__"}
PARAMETER = re.compile(r"<[^<>]+>|\(\?P<\w+>[^()]*\)|\{\w+\}")


def sources():
    return [path for top in ("nfvportal", "apps") for path in sorted(Path(top).rglob("*.py"))]


def pruned(schema):
    """Return the parts of a JSON schema that clients depend on."""
    kept = {key: value for key, value in schema.items() if key in SCHEMA_KEYS}
    if "$ref" in kept:
        kept["$ref"] = kept["$ref"].rpartition("/")[2]
    if isinstance(kept.get("type"), list):  # JSON Schema's form of what OpenAPI calls nullable
        (kept["type"],), kept["nullable"] = set(kept["type"]) - {"null"}, True
    for key in ("items", "additionalProperties"):
        if isinstance(schema.get(key), dict):
            kept[key] = pruned(schema[key])
    for key in ("allOf", "oneOf"):
        if key in schema:
            kept[key] = [pruned(part) for part in schema[key]]
    if "properties" in schema:
        kept["properties"] = {
            name: pruned(field) for name, field in schema["properties"].items() if not field.get("deprecated")
        }
        if "required" in kept:
            kept["required"] = [name for name in kept["required"] if name in kept["properties"]]
    return kept


def rest():
    from drf_spectacular.generators import SchemaGenerator

    def bodies(part):
        return {media: pruned(body.get("schema", {})) for media, body in part.get("content", {}).items()}

    document = SchemaGenerator().get_schema(public=True)
    operations = {
        f"{method.upper()} {PARAMETER.sub('{}', path)}": {
            "parameters": {
                row["name"]: {**pruned(row["schema"]), "is_required": row.get("required", False)}
                for row in operation.get("parameters", ())
                if row["in"] != "path"
            },
            "request": bodies(operation.get("requestBody", {})),
            "responses": {status: bodies(response) for status, response in operation["responses"].items()},
        }
        for path, methods in document["paths"].items()
        for method, operation in methods.items()
        if not operation.get("deprecated")
    }
    return operations, {name: pruned(schema) for name, schema in document["components"]["schemas"].items()}


def declarations():
    """Return the schemas of events, queries and actions. Releases before 0.7.0 declare none."""
    if not Path("nfvportal/plugins/schema.py").exists():
        return {}
    from nfvportal.plugins.registry import registry
    from nfvportal.plugins.schema import json_schema

    tables = (
        ("event", registry().events, ["data"]),
        ("query", registry().queries, ["input", "output"]),
        ("action", registry().actions, ["input", "output"]),
    )
    return {
        f"{kind} {name}": {part: pruned(json_schema(getattr(declared, part))) for part in parts}
        for kind, table, parts in tables
        for name, declared in table.items()
    }


def is_of_product(value):
    return getattr(value, "__module__", "").startswith(("nfvportal.", "apps."))


def signature_of(value, *, is_bound=False):
    """Return the arguments as ``[name, kind, is_required]``, or nothing for what is not a function of the product."""
    if not (inspect.isroutine(value) and is_of_product(value)):
        return {}
    parameters = list(inspect.signature(value).parameters.values())[is_bound:]
    return {
        "is_async": inspect.iscoroutinefunction(value) or inspect.isasyncgenfunction(value),
        "arguments": [
            [each.name, each.kind.name.lower(), each.default is each.empty and "VAR" not in each.kind.name]
            for each in parameters
        ],
    }


def members_of(cls):
    """Return the signatures of a class (under "") and of the public members that the product gives it."""
    own = [base for base in cls.__mro__ if is_of_product(base)]
    if issubclass(cls, enum.Enum):
        return {name: {} for name in ("", *cls.__members__)}
    if hasattr(cls, "_meta"):  # Django adds attributes to a model that are not part of the contract
        return {name: {} for name in ("", *(field.name for field in cls._meta.fields))}
    found = {"": signature_of(cls.__init__, is_bound=True)}
    if issubclass(cls, tuple):
        rows = [[name, "positional_or_keyword", name not in cls._field_defaults] for name in cls._fields]
        found[""] = {"is_async": False, "arguments": rows}
    elif dataclasses.is_dataclass(cls):
        found |= {field.name: {} for field in dataclasses.fields(cls)}
    for base in reversed(own):
        found |= {name: {} for name in inspect.get_annotations(base)}
        for name, member in vars(base).items():
            if name == "__init__":
                found |= {
                    step.argval: {} for step in dis.get_instructions(member) if step.opname == "STORE_ATTR"
                }
            found[name] = signature_of(getattr(base, name, None), is_bound=inspect.isfunction(member))
    return {name: row for name, row in found.items() if not name.startswith("_") or name in PROTOCOL_METHODS}


def signatures(names):
    """Return the signature of each name and of each member of a class. A name that does not exist is left out."""
    found = {}
    for name in names:
        try:
            value = resolve_name(name)
        except (ImportError, AttributeError):
            continue
        if inspect.isclass(value):
            found |= {f"{name}.{member}".rstrip("."): row for member, row in members_of(value).items()}
        else:
            found[name] = signature_of(value)
    return found


def template_blocks():
    return set(re.findall(r"{% block (\w+) %}", Path("templates/base.html").read_text()))


def paths_of(patterns, prefix="/"):
    for item in patterns:
        path = prefix + str(item.pattern).lstrip("^").rstrip("$")
        if hasattr(item, "url_patterns"):
            yield from paths_of(item.url_patterns, path)
        else:
            yield PARAMETER.sub("{}", path)


def pages():
    """Return the routes outside REST. Django generates those of its admin from the models, which are not public."""
    from django.test import Client
    from django.urls import get_resolver

    # Middleware may serve these before the resolver. They take only GET, which would need the database.
    client = Client(raise_request_exception=False, headers={"Host": "localhost"})
    probes = {path for path in ("/livez", "/readyz") if client.post(path).status_code == 405}
    return probes | {
        path for path in paths_of(get_resolver().url_patterns) if not path.startswith(("/api/v1/", "/admin/"))
    }


def websockets():
    from nfvportal.asgi import application

    router = application.application_mapping["websocket"]
    while not hasattr(router, "routes"):
        router = router.inner
    return set(paths_of(router.routes))


def arguments_of(name, parser, found):
    """Add a command and its subcommands to ``found``."""
    arguments = found[name] = {}
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for word, subparser in action.choices.items():
                arguments_of(f"{name} {word}", subparser, found)
            continue
        position = 1 + sum(not known.startswith("-") for known in arguments)
        for flag in action.option_strings or [f"argument {position}"]:
            arguments[flag] = {"takes_value": action.nargs != 0, "is_required": action.required}
            if action.choices:
                arguments[flag]["choices"] = sorted(map(str, action.choices))


class ParserFoundError(BaseException):
    """Stops a program when it is about to parse its arguments."""


def commands():
    from django.core.management import BaseCommand, get_commands, load_command_class

    def stop(parser, *args, **kwargs):
        raise ParserFoundError(parser)

    found = {}
    for name, app in get_commands().items():
        if app.startswith(("nfvportal", "apps.")):
            arguments_of(f"manage.py {name}", load_command_class(app, name).create_parser("", name), found)
    for name, (module, first) in PROGRAMS.items():
        path = Path(module.replace(".", "/"))
        if not (path.is_dir() or path.with_suffix(".py").exists()):
            continue
        with (
            mock.patch.object(argparse.ArgumentParser, "parse_known_args", stop),
            mock.patch("sys.argv", [name, *first]),
        ):
            try:
                runpy.run_module(module, run_name="__main__")
            except ParserFoundError as stopped:
                if not stopped.args[
                    0
                ].usage:  # otherwise Django's dispatcher, and the command is known already
                    arguments_of(name, stopped.args[0], found)
    of_django = {
        flag for action in BaseCommand().create_parser("", "")._actions for flag in action.option_strings
    }
    return {
        name: {flag: row for flag, row in arguments.items() if flag not in of_django}
        for name, arguments in found.items()
    }


def metrics():
    """Return type and labels of each metric, from a scrape in which every query finds no rows."""
    from django.contrib.auth.models import User
    from django.core.exceptions import EmptyResultSet
    from django.db.models.sql.compiler import SQLCompiler
    from django.test import RequestFactory
    from django.urls import resolve
    from prometheus_client import REGISTRY, CollectorRegistry

    from nfvportal.celery import app

    app.loader.import_default_modules()
    families, collect = [], CollectorRegistry.collect

    def recorded(registry):
        families.extend(collect(registry))
        return ()

    def no_rows(compiler, *args, **kwargs):
        compiler.pre_sql_setup()
        raise EmptyResultSet

    request = RequestFactory().get("/metrics")
    request.user = User(pk=1, is_superuser=True)
    with (
        mock.patch.object(SQLCompiler, "as_sql", no_rows),
        mock.patch.object(CollectorRegistry, "collect", recorded),
    ):
        response = resolve("/metrics").func(request)
        assert response.status_code == 200
        # The network's metrics are written without a registry.
        written = sys.modules["nfvportal.portal.runtime.health.metrics"].network_families()
        families += [each for each in written if f"# TYPE {each.name}".encode() in response.content]
    found = set()
    for family in families:
        if family.name.startswith("nfvportal_"):
            labels = getattr(REGISTRY._names_to_collectors.get(family.name, family), "_labelnames", ())
            found |= {f"{family.name} ({family.type})", *(f"{family.name} label {label}" for label in labels)}
    return found


def settings_run(given, stored=None):
    """Run the settings module; return the environment variables that it read, and the values that resulted."""
    read, get = set(), os.environ.get

    def recorded(name, default=None):
        if sys._getframe(1).f_globals["__name__"].startswith(("nfvportal", "apps.")):
            read.add(name)
        return get(name, default)

    Path(os.environ["NFV_STATE_DIR"], "settings.json").write_text(json.dumps(stored or {}))
    for name in [name for name in sys.modules if name.partition(".")[0] in ("nfvportal", "apps")]:
        if not WITHOUT_SETTINGS.match(name):
            del sys.modules[name]  # any other module that the settings import may read a setting, once
    with mock.patch.dict(os.environ, given), mock.patch.object(os.environ, "get", recorded):
        try:
            values = runpy.run_path("nfvportal/settings.py", run_name="nfvportal.probed_settings")
        except (Exception, SystemExit) as error:  # a value was rejected, so it was read
            return read, repr(error)
    return read, re.sub(
        r" at 0x\w+", "", repr({name: value for name, value in values.items() if name.isupper()})
    )


def has_effect(key, given):
    results = (settings_run(given, {key: value})[1] for value in ("", "1", "0"))
    first = next(results)
    return any(result != first for result in results)


def settings():
    """Return the environment variables that are read, and the keys of ``settings.json`` that have an effect."""
    # Some settings are read only when another one is set: name -> the environment in which it is read.
    contexts = {name: {} for name in settings_run({})[0]}
    valid = [{"NFV_PROFILE": "production"}, {"OIDC_URL": "https://id.example.net"}]
    for given in [*valid, *({name: "1"} for name in sorted(contexts))]:
        contexts = dict.fromkeys(settings_run(given)[0], given) | contexts
    stored = {name.lower() for name, given in contexts.items() if has_effect(name.lower(), given)}
    # `up` reads these only when it starts the servers, which a probe cannot afford.
    pattern = re.compile(r"""(?:environ|env)\.get\(\s*"(NFV_\w+|HOST_ADDRESS)\"""")
    later = {name for path in sources() for name in pattern.findall(path.read_text())}
    return (contexts.keys() | later) - INTERNAL_VARIABLES, stored


def interface(python_names):
    import django

    django.setup()
    from nfvportal import __version__
    from nfvportal.agent.roles import ROLES
    from nfvportal.portal.web.live.topics import TOPICS

    operations, schemas = rest()
    names = {
        "page": pages(),
        "websocket route": websockets(),
        "live topic": {f"{name}:{{}}" if topic.has_key else name for name, topic in TOPICS.items()},
        "agent role": set(ROLES),
        "metric": metrics(),
        "block of base.html": template_blocks(),
    }
    contracts = {"declarations": declarations(), "signatures": signatures(python_names)}
    programs = commands()
    # Last, because it unloads the product.
    names["environment variable"], names["key of settings.json"] = settings()
    return {
        "version": __version__,
        "names": {kind: sorted(found) for kind, found in names.items()},
        "commands": programs,
        "operations": operations,
        "schemas": schemas,
        **contracts,
    }


if __name__ == "__main__":
    sys.path[0] = str(Path.cwd())
    with contextlib.redirect_stdout(sys.stderr):
        result = interface(sys.argv[1:])
    print(json.dumps(result))
