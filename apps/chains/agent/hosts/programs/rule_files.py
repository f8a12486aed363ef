"""Writes the rule files that Suricata loads: copies of the server's files and of rule sets, with the overrides applied.

Files are read in a child process, because the supervisor shares an interpreter with the loop that forwards packets.
"""

import contextlib
import gzip
import hashlib
import json
import os
import shutil
import signal
import tempfile
import zlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from fnmatch import fnmatch
from pathlib import Path
from typing import Any, Final, NoReturn

from apps.chains.agent.hosts.programs.installed import programs_folder
from apps.chains.agent.shared.worker_process import exit_reason
from apps.chains.engine.plane.bulk import releases_flows
from apps.chains.engine.programs import rule_text
from apps.chains.engine.programs.manifest import Manifest
from nfvportal.common.errors import InvalidInputError

FOLDER_PREFIX: Final = "rules-"
# The drop rules that every flow of the running program has met at its start.
_INITIAL: Final = ".initial-rules"
_OWN, _RULE_SET = "portal.rules", "rule set "
_SEVERITIES: Final = ("none", "high", "medium", "low")


@dataclass(frozen=True, slots=True)
class RuleRequest:
    """What to prepare.

    Args:
        params: have passed ``Manifest.checked``.
        directory: the program's working directory.
        rule_sets: ``NAME@SHA256`` -> the downloaded file.
        is_start: whether the program is about to start, and so has no flows.
    """

    manifest: Manifest
    params: Mapping[str, Any]
    directory: Path
    rule_sets: Mapping[str, Path]
    is_start: bool


def prepare_rules(request: RuleRequest) -> dict[str, Any]:
    """Return the parameters with which to write the program's files, and the other fields of a ``Configuration``.

    Raises:
        InvalidInputError: a file is missing or holds no rules, or the disk is full.
    """
    if not (request.rule_sets or request.params.get("rule_files")):
        return _prepared(request)
    reader, writer = os.pipe()
    if not (pid := os.fork()):  # a new interpreter could not import from a checkout once it is confined
        _serve(request, writer)
    os.close(writer)
    with os.fdopen(reader, "rb") as file:
        output = file.read()
    if code := os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]):
        raise InvalidInputError("", f"cannot prepare the rule files: the process {exit_reason(code)}")
    result: dict[str, Any] = json.loads(output)
    if "error" in result:
        raise InvalidInputError("", result["error"])
    return result


def _serve(request: RuleRequest, writer: int) -> NoReturn:
    try:
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.setitimer(signal.ITIMER_REAL, request.manifest.timeout_s)
        os.setpriority(os.PRIO_PROCESS, 0, max(0, os.getpriority(os.PRIO_PROCESS, 0)))
        try:
            result = _prepared(request)
        except InvalidInputError as error:
            result = {"error": error.limit}
        with os.fdopen(writer, "w") as file:
            json.dump(result, file)
        os._exit(0)
    finally:
        os._exit(1)


class _Rewriter:
    """Applies an NF's parameters to rules.

    Attributes:
        skipped: why each rule was left out.
        drop_count: the rules that drop.
        unchanged: digests of the drop rules that stay as they are, because all flows have met them.
    """

    def __init__(self, manifest: Manifest, params: Mapping[str, Any], initial: set[str] | None) -> None:
        self._manifest, self._initial = manifest, initial
        self._is_for_open_flows = bool(params.get("applies_to_open_flows")) and manifest.is_inline
        self._releases_flows = releases_flows(params)
        self._actions = params.get("signature_actions", {})
        self._drop_patterns = params.get("drop_rules", ()) if manifest.nf_type.profile.drops else ()
        lowest = params.get("drop_severity", "none") if manifest.nf_type.profile.drops else "none"
        self._drop_severities = _SEVERITIES[1 : _SEVERITIES.index(lowest) + 1]
        self._classes = _class_priorities(manifest) if self._drop_severities else {}
        self.drop_count = 0
        self.skipped: list[str] = []
        self.unchanged: set[str] = set()

    def rewrite(self, name: str, text: str, *, is_trusted: bool) -> str:
        """Return a file's rules, each on its first line. Raises ``InvalidInputError`` for another kind of file."""
        lines, rules = [""] * (text.count("\n") + 1), list(rule_text.rule_lines(text))
        if rules and not any(rule.is_rule for rule in rules):
            raise InvalidInputError("", f"{name} is not a rule file: line {rules[0].number} is no rule")
        files = _files_by_line(text)
        for number, rule in rules:
            if reason := "" if is_trusted else self._manifest.restriction(rule):
                self.skipped.append(f"{reason}; {name} at line {number}")
                continue
            is_chosen = name != _OWN and self._is_chosen(
                rule, name.removeprefix(_RULE_SET), files[number - 1]
            )
            changed = self._changed(rule, "drop" if is_chosen else "")
            if self._releases_flows and self._manifest.is_inline:
                changed = rule_text.without_bypass_after_drop(changed)
            if len(changed.encode(errors="surrogateescape")) > rule_text.RULE_BYTES_MAX:
                self.skipped.append(f"it is too long; {name} at line {number}")
            else:
                lines[number - 1] = changed
                self.drop_count += changed.startswith(("drop", "reject"))
        return "\n".join(lines) + "\n"

    def _is_chosen(self, rule: str, *names: str) -> bool:
        """Whether the operator wants an alert rule to drop, by its severity or the names of its set and file."""
        if not (self._drop_patterns or self._drop_severities) or not rule.startswith("alert"):
            return False
        is_named = any(fnmatch(name, pattern) for name in names if name for pattern in self._drop_patterns)
        is_severe = (
            self._drop_severities and rule_text.severity_of(rule, self._classes) in self._drop_severities
        )
        return bool(is_named or is_severe) and not (
            rule_text.is_silent(rule) or rule_text.counts_matches(rule)
        )

    def _changed(self, rule: str, chosen: str) -> str:
        if action := (self._actions and self._actions.get(rule_text.sid_of(rule))) or chosen:
            rule = rule_text.with_action(rule, action)
        if rule and not self._manifest.nf_type.profile.drops:
            # Even where it cannot drop, Suricata stops inspecting a connection that a drop rule has matched.
            rule = rule_text.with_action(rule, "alert")
        if self._releases_flows:
            rule = rule_text.announcing(rule)
        if not rule_text.drops_at_flow_start(rule):
            return rule
        digest = hashlib.sha256(rule.encode(errors="surrogateescape")).hexdigest()[:16]
        if self._initial is None or digest in self._initial:
            self.unchanged.add(digest)
            return rule
        return rule_text.for_each_packet(rule) if self._is_for_open_flows else rule


def _files_by_line(text: str) -> list[str]:
    """Return for each line of a rule set the file of its archive that it came from; empty if that is not known."""
    files, name = [], ""
    for line in text.split("\n"):
        name = line.removeprefix(rule_text.FILE_MARK) if line.startswith(rule_text.FILE_MARK) else name
        files.append(name)
    return files


def _class_priorities(manifest: Manifest) -> dict[str, int]:
    """Read the classification file that Suricata will use."""
    for name in manifest.links.get("classification.config", ()):
        with contextlib.suppress(OSError):
            return rule_text.class_priorities((programs_folder() / name).read_text(errors="replace"))
    return {}


def _prepared(request: RuleRequest) -> dict[str, Any]:
    directory, manifest = request.directory, request.manifest
    try:
        record = directory / _INITIAL
        initial = None if request.is_start else set(record.read_text().split() if record.exists() else ())
        rewriter = _Rewriter(manifest, request.params, initial)
        params = dict(request.params)
        if "rules" in params:
            params["rules"] = rewriter.rewrite(_OWN, params["rules"], is_trusted=True)
            if releases_flows(params):
                added = rule_text.release_rules(
                    1000 * params.get("stream_depth_kb", 0), is_inline=manifest.is_inline
                )
                params["rules"] += rewriter.rewrite(_OWN, added, is_trusted=True)
        if request.rule_sets or params.get("rule_files"):
            params["rule_files"] = _write(directory, rewriter, _sources(request))
        record.write_text("\n".join(rewriter.unchanged))
    except (OSError, EOFError, zlib.error) as error:
        raise InvalidInputError("", f"cannot prepare the rule files: {error}") from error
    skipped = [len(rewriter.skipped), "".join(rewriter.skipped[:1])]
    return {
        "params": params,
        "skipped": skipped,
        "drop_count": rewriter.drop_count if manifest.nf_type.profile.drops else 0,
    }


def _sources(request: RuleRequest) -> Iterator[tuple[str, bytes, bool]]:
    """Yield the name and content of each file, and whether the server's administrator installed it."""
    for name in dict.fromkeys(request.params.get("rule_files", ())):
        path = programs_folder() / "suricata" / name
        try:
            yield name.replace("/", "_"), path.read_bytes().removeprefix(b"\xef\xbb\xbf"), True
        except OSError as error:
            raise InvalidInputError("", f"cannot read the rule file {path}: {error.strerror}") from error
    for reference, file in request.rule_sets.items():
        yield f"{_RULE_SET}{reference.partition('@')[0]}", gzip.decompress(file.read_bytes()), False


def _write(directory: Path, rewriter: _Rewriter, sources: Iterator[tuple[str, bytes, bool]]) -> list[str]:
    """Write the files into a folder that is named after their content, and return their paths."""
    digest, names = hashlib.sha256(), []
    with tempfile.TemporaryDirectory(prefix=FOLDER_PREFIX, dir=directory) as scratch:
        (draft := Path(scratch, "draft")).mkdir()
        for name, content, is_trusted in sources:
            text = rewriter.rewrite(name, content.decode(errors="surrogateescape"), is_trusted=is_trusted)
            written = text.encode(errors="surrogateescape")
            (draft / name).write_bytes(written)
            digest.update(f"{name} {len(written)} ".encode() + written)
            names.append(name)
        folder = directory / f"{FOLDER_PREFIX}{digest.hexdigest()[:16]}"
        # One that exists is replaced as well: a power cut may have left its files empty.
        shutil.rmtree(folder, ignore_errors=True)
        draft.rename(folder)
    return [str(folder / name) for name in names]
