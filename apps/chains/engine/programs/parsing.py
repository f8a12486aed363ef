"""Validates the content of a manifest file."""

import re
from collections.abc import Collection, Iterator, Mapping
from signal import Signals
from typing import Any, Final

from apps.chains.engine.appliances import BARRIER, TWO_SIDED
from apps.chains.engine.catalogue import NfType
from apps.chains.engine.chain import ServiceTime
from apps.chains.engine.fields import WRITABLE, Field
from apps.chains.engine.nfs.needs import needs_of
from apps.chains.engine.profiles import ActionProfile, Flag, StateScope
from apps.chains.engine.programs.collector import collector_of
from apps.chains.engine.programs.manifest import (
    EMPTY_CAPTURE,
    EVENTS_FILE,
    Argument,
    Check,
    Forbidden,
    Log,
    Manifest,
    Reload,
    networks_of,
    port_of,
)
from apps.chains.engine.programs.output import output_rule_of
from apps.chains.engine.programs.templates import as_text, placeholders, regex_of, template_of
from nfvportal.common.checks import (
    choice_of,
    fields_of,
    flag_of,
    list_of,
    number_of,
    object_of,
    text_of,
    whole_of,
)
from nfvportal.common.errors import InvalidInputError
from nfvportal.sdk.nf_parameters import RELEASES_FLOWS, checked_schema

_REQUIRED: Final = ("type", "title", "attachment", "command")
_OPTIONAL: Final = (
    "extends", "description", "version", "requires", "profile", "service_us", "parameters", "forbidden", "files",
    "links", "check", "ready", "errors", "timeout_s", "reload", "output", "deduplicate_s", "normalises",
    "needs", "rule_syntax", "log", "release_after_packets", "collector", "intercept_port", "intercept_bypass",
    "keeps_connections", "progress",
)  # fmt: skip
_TYPE: Final = re.compile(r"[a-z][a-z0-9_]*")
_FILE_NAME: Final = re.compile(r"\w[\w.-]{0,63}")
# The proxy matches each output packet to an input packet, so an inline program cannot create, reorder or resize them.
_FLAGS: Final = (Flag.BOTH_WAYS, Flag.TIME_DEPENDENT, Flag.RANDOM, Flag.WRITES_CHECKSUM)
_PROVENANCE: Final = {
    "passive": "Passive capture, which cannot modify packets",
    "inline": "Declared in {}; checked at run time",
    TWO_SIDED: "Two-sided, so it may end connections and create packets",
}


def manifest_of(value: object, source: str) -> Manifest:
    """Return the manifest in a parsed file.

    Raises:
        InvalidInputError: names the field and its limit.
    """
    row = fields_of("", value, required=_REQUIRED, optional=_OPTIONAL)
    attachment = choice_of("attachment", row["attachment"], ("passive", "inline", TWO_SIDED))
    nf_type = _nf_type(row, source, attachment)
    names = tuple(nf_type.parameters.get("properties", ()))
    command = _command("command", row["command"], names)
    requires = object_of("requires", row.get("requires") or {command[0].template: command[0].template})
    reload = _reload(row["reload"], names, command) if "reload" in row else None
    return Manifest(
        source=source,
        version=text_of("version", row.get("version", ""), 32),
        nf_type=nf_type,
        is_inline=attachment != "passive",
        normalises=flag_of("normalises", row.get("normalises", False)),
        requires={name: text_of(f"requires.{name}", package, 200, 1) for name, package in requires.items()},
        forbidden=[_forbidden(at, item, names) for at, item in _items("forbidden", row.get("forbidden", []))],
        files={
            name: template_of(f"files.{name}", text, _known(names)) for name, text in _files(row, "files")
        },
        links={name: _paths(f"links.{name}", paths) for name, paths in _files(row, "links")},
        command=command,
        has_rules=choice_of("rule_syntax", row.get("rule_syntax", "none"), ("none", "suricata")) != "none",
        log=_log(row["log"]) if row.get("log") else None,
        release_after_packets=whole_of(
            "release_after_packets", row.get("release_after_packets", 0), 0, 10**9
        ),
        needs=needs_of("needs", row["needs"] or {}) if "needs" in row else None,
        check=_check(row["check"], names) if "check" in row else None,
        ready=regex_of("ready", row["ready"]) if "ready" in row else None,
        errors=regex_of("errors", row["errors"]) if "errors" in row else None,
        timeout_s=number_of("timeout_s", row.get("timeout_s", 30), 1, 600),
        reload=reload,
        collector=_collector(row["collector"], names, reload) if "collector" in row else "",
        intercept_port=_intercept_port(row["intercept_port"], names, reload, attachment)
        if "intercept_port" in row
        else "",
        intercept_bypass=_intercept_bypass(row, names, reload),
        keeps_connections=_keeps_connections(row),
        progress=text_of("progress", row.get("progress", ""), 64),
        deduplicate_s=number_of("deduplicate_s", row.get("deduplicate_s", 0), 0, 3600),
        output=[
            output_rule_of(at, item, [f"params.{name}" for name in names])
            for at, item in _items("output", row.get("output", []))
        ],
    )


def _known(names: Collection[str]) -> set[str]:
    return {"programs_folder", "external_net", RELEASES_FLOWS, *(f"params.{name}" for name in names)}


def _items(field: str, value: object, least: int = 0) -> list[tuple[str, Any]]:
    return [(f"{field}[{index}]", item) for index, item in enumerate(list_of(field, value, least, 256))]


def _choices(field: str, value: object, choices: Collection[str]) -> list[str]:
    return [choice_of(at, item, sorted(choices)) for at, item in _items(field, value)]


def _paths(field: str, value: object) -> list[str]:
    return [text_of(at, item, 1024, 1) for at, item in _items(field, value)]


def _files(row: Mapping[str, Any], field: str) -> Iterator[tuple[str, object]]:
    taken = {EVENTS_FILE, EMPTY_CAPTURE, *(row.get("files", ()) if field == "links" else ())}
    for name, value in object_of(field, row.get(field, {})).items():
        if not _FILE_NAME.fullmatch(name) or name in taken:
            limit = f"must be a file name without a folder, other than {', '.join(sorted(taken))}"
            raise InvalidInputError(f"{field}.{name}", limit)
        yield name, value


def _nf_type(row: Mapping[str, Any], source: str, attachment: str) -> NfType:
    slug = text_of("type", row["type"], 32, 1)
    if not _TYPE.fullmatch(slug):
        raise InvalidInputError("type", "must be lower-case letters, digits and _, starting with a letter")
    if attachment == TWO_SIDED and row.get("profile"):
        raise InvalidInputError("profile", "must be left out: a two-sided program may do anything")
    return NfType(
        slug,
        text_of("title", row["title"], 64, 1),
        text_of("description", row.get("description", ""), 500).strip(),
        BARRIER if attachment == TWO_SIDED else _profile(row.get("profile", {}), attachment == "inline"),
        ServiceTime(number_of("service_us", row.get("service_us", 20), 0.1, 1e6), 0.5),
        _PROVENANCE[attachment].format(source),
        slug,
        parameters=checked_schema("parameters", row.get("parameters", {})),
        attachment=attachment,
    )


def _profile(value: object, is_inline: bool) -> ActionProfile:
    row = fields_of("profile", value, optional=("reads", "writes", "drops", "flags", "state"))
    reads = frozenset(map(Field, _choices("profile.reads", row.get("reads", [*Field]), [*Field])))
    writes = frozenset(map(Field, _choices("profile.writes", row.get("writes", []), WRITABLE)))
    drops = flag_of("profile.drops", row.get("drops", is_inline))
    if not is_inline and (writes or drops):
        raise InvalidInputError("profile", "must not write or drop, because the attachment is passive")
    return ActionProfile(
        reads=reads,
        writes=writes,
        drops=drops,
        drop_reads=reads if drops else frozenset(),
        flags=frozenset(map(Flag, _choices("profile.flags", row.get("flags", []), _FLAGS))),
        state=StateScope(choice_of("profile.state", row.get("state", "shared"), StateScope)),
    )


def _command(field: str, value: object, names: Collection[str]) -> list[Argument]:
    (first, program), *rest = _items(field, value, 1)
    if "{{" in text_of(first, program, 1024, 1):
        raise InvalidInputError(first, "must name the program without a placeholder")
    command = [Argument(program)]
    for at, item in rest:
        if isinstance(item, dict):
            row = fields_of(at, item, required=("if", "then"))
            condition, words = choice_of(f"{at}.if", row["if"], names), _items(f"{at}.then", row["then"], 1)
        else:
            condition, words = "", [(at, item)]
        command += [Argument(template_of(place, word, _known(names)), condition) for place, word in words]
    return command


def _forbidden(field: str, value: object, names: Collection[str]) -> Forbidden:
    row = fields_of(field, value, required=("parameter", "regex", "reason"))
    regex = regex_of(f"{field}.regex", row["regex"])
    reason = template_of(f"{field}.reason", row["reason"], regex.groupindex)
    return Forbidden(choice_of(f"{field}.parameter", row["parameter"], names), regex, reason)


def _check(value: object, names: Collection[str]) -> Check:
    row = fields_of("check", value, required=("command",), optional=("parameter", "success"))
    return Check(
        _command("check.command", row["command"], names),
        choice_of("check.parameter", row["parameter"], names) if "parameter" in row else "",
        regex_of("check.success", row["success"]) if "success" in row else None,
    )


def _lasting_template(
    field: str, value: object, names: Collection[str], reload: Reload | None, subject: str
) -> str:
    """Return a template that is filled in only at the program's start, so that no reload may change it."""
    template = template_of(field, value, [f"params.{name}" for name in names])
    used = {name.removeprefix("params.") for name in placeholders(template)}
    if reload and (live := used & reload.parameters):
        raise InvalidInputError("reload.parameters", f"must not list {min(live)}, which names {subject}")
    return template


def _collector(value: object, names: Collection[str], reload: Reload | None) -> str:
    template = _lasting_template("collector", value, names, reload, "the collector")
    if not placeholders(template):
        collector_of("collector", template, may_be_local=True)
    return template


def _intercept_port(value: object, names: Collection[str], reload: Reload | None, attachment: str) -> str:
    if attachment != TWO_SIDED:
        raise InvalidInputError("intercept_port", f"needs the attachment {TWO_SIDED}")
    template = _lasting_template("intercept_port", str(value), names, reload, "the intercepted port")
    if not placeholders(template):
        port_of("intercept_port", template)
    return template


def _intercept_bypass(row: Mapping[str, Any], names: Collection[str], reload: Reload | None) -> str:
    if "intercept_bypass" not in row:
        return ""
    if "intercept_port" not in row:
        raise InvalidInputError("intercept_bypass", "needs intercept_port")
    value = row["intercept_bypass"]
    text = as_text(value) if isinstance(value, list) else value
    template = _lasting_template("intercept_bypass", text, names, reload, "bypassed servers")
    if not placeholders(template):
        networks_of("intercept_bypass", template)
    return template


def _keeps_connections(row: Mapping[str, Any]) -> bool:
    is_on = flag_of("keeps_connections", row.get("keeps_connections", False))
    if is_on and "intercept_port" not in row:
        raise InvalidInputError("keeps_connections", "needs intercept_port")
    return is_on


def _log(value: object) -> Log:
    row = fields_of("log", value, required=("file",), optional=("max_mb", "omit"))
    ((name, _),) = _files({"log.file": {text_of("log.file", row["file"], 64, 1): None}}, "log.file")
    size_mb = number_of("log.max_mb", row.get("max_mb", 50), 0.001, 100_000)
    return Log(name, int(size_mb * 1e6), regex_of("log.omit", row["omit"]) if "omit" in row else None)


def _reload(value: object, names: Collection[str], command: Collection[Argument]) -> Reload:
    row = fields_of("reload", value, required=("signal",), optional=("parameters", "done", "watch"))
    live = _choices("reload.parameters", row.get("parameters", []), names)
    for name in live:
        if any(name == word.condition or f"params.{name}" in placeholders(word.template) for word in command):
            raise InvalidInputError(
                "reload.parameters", f"must not list {name}, which is part of the command"
            )
    return Reload(
        frozenset(live),
        Signals[choice_of("reload.signal", row["signal"], ("SIGHUP", "SIGUSR1", "SIGUSR2"))],
        regex_of("reload.done", row["done"]) if "done" in row else None,
        _paths("reload.watch", row.get("watch", [])),
    )
