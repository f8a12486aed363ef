"""A program's working directory, in which the forwarder and the program's supervisor meet."""

import contextlib
import hashlib
import json
import os
import re
import shutil
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final, NamedTuple

from apps.chains.agent.hosts.programs.live import params_digest
from apps.chains.agent.hosts.programs.rule_files import FOLDER_PREFIX, RuleRequest, prepare_rules
from apps.chains.engine.programs.manifest import Manifest
from apps.chains.formats.device_spec import NfSpec
from nfvportal.agent.files import replace_text
from nfvportal.common.errors import InvalidInputError

# In the server's state folder.
PROGRAMS, RULE_SETS = "programs", "rule-sets"
_REFERENCE: Final = re.compile(r"[a-z0-9][a-z0-9-]{0,62}@([0-9a-f]{64})")


class Configuration(NamedTuple):
    """What a program's files are written from.

    Args:
        digest: of the parameters that were asked for, see ``params_digest``.
        skipped: how many rules were left out, and why the first was.
    """

    digest: str
    params: dict[str, Any]
    skipped: list[Any]
    drop_count: int = 0


def rule_set_path(home: str | Path, reference: str) -> Path:
    """Return where a server keeps the rule set ``NAME@SHA256``. Raises ``InvalidInputError`` for other text."""
    if not (found := _REFERENCE.fullmatch(reference)):
        raise InvalidInputError("params.rule_sets", f"the portal has no version of the rule set {reference}")
    return Path(home, RULE_SETS, found[1])


def directory_name(nf: NfSpec) -> str:
    """Return the name of an NF's lasting directory, such as ``edge.ips-1a2b3c4d``. Live parameters do not change it."""
    return f"{re.sub(r'[^a-z0-9-]', '.', nf.instance)}-{hashlib.sha256(nf.key.encode()).hexdigest()[:8]}"


class Workspace:
    """The forwarder owns it, and leaves the wanted parameters there.

    That of a program with rules or a log outlives the agent, and keeps the last configuration that worked. So
    does that of a two-sided program, which may fill it: the folder for temporary files can be memory.
    """

    def __init__(self, manifest: Manifest, nf: NfSpec) -> None:
        self.manifest, self._nf = manifest, nf
        self._is_lasting = bool(nf.home and (manifest.has_rules or manifest.log or manifest.is_two_sided))
        if self._is_lasting:
            self.directory = Path(nf.home, PROGRAMS, directory_name(nf))
        else:
            self.directory = Path(tempfile.mkdtemp(prefix="nfv-program-"))

    @property
    def reads(self) -> tuple[str, ...]:
        """What the supervisor reads outside the directory."""
        return (str(Path(self._nf.home, RULE_SETS)),) if self._nf.home and self.manifest.has_rules else ()

    def want(self, nf: NfSpec) -> None:
        """Ask for an NF's parameters."""
        self.directory.mkdir(
            mode=0o700, parents=True, exist_ok=True
        )  # the system may clean up temporary files
        replace_text(self.directory / ".wanted", json.dumps([params_digest(nf), nf.params]), 0o644)

    def wanted(self) -> tuple[str, dict[str, Any]]:
        """Return the digest and the parameters that were last asked for."""
        digest, params = json.loads((self.directory / ".wanted").read_bytes())
        return digest, params

    def prepare(self, digest: str, params: dict[str, Any], *, is_start: bool) -> Configuration:
        """Return the configuration for some parameters, or raise ``InvalidInputError``."""
        checked = self.manifest.checked(params)
        if not self.manifest.has_rules:
            return Configuration(digest, checked, [0, ""])
        sets = {name: rule_set_path(self._nf.home, name) for name in checked.get("rule_sets", ())}
        request = RuleRequest(self.manifest, checked, self.directory, sets, is_start)
        return Configuration(digest, **prepare_rules(request))

    def keep_good(self, configuration: Configuration) -> None:
        """Note that the program runs with a configuration, and delete the rule files of others."""
        files = list(map(Path, configuration.params.get("rule_files", ()) if self.manifest.has_rules else ()))
        with contextlib.suppress(OSError):  # a full disk costs the fallback, not the running program
            _flush(files)
            replace_text(self.directory / ".good", json.dumps(configuration), 0o644)
            _flush([self.directory / ".good"])
            if self.manifest.has_rules:
                for folder in set(self.directory.glob(f"{FOLDER_PREFIX}*")) - {file.parent for file in files}:
                    shutil.rmtree(folder, ignore_errors=True)

    def good(self) -> Configuration | None:
        """Return the last configuration with which the program ran."""
        try:
            return Configuration(*json.loads((self.directory / ".good").read_bytes()))
        except (OSError, ValueError, TypeError):
            return None

    def note_failure(self, configuration: Configuration, error: str) -> None:
        """Leave word for the next process that the program died while it loaded a configuration."""
        with contextlib.suppress(OSError):
            replace_text(self.directory / ".failed", json.dumps([configuration, error]), 0o644)

    def take_failure(self, configuration: Configuration) -> str:
        """Return why the program just died of this configuration; empty if it did not."""
        path = self.directory / ".failed"
        try:
            failed, error = json.loads(path.read_bytes())
            path.unlink()
        except (OSError, ValueError):
            return ""
        return str(error) if failed == list(configuration) else ""

    def remove(self) -> None:
        """Delete a temporary directory. The server deletes a lasting one when its NF is undeployed."""
        if not self._is_lasting:
            shutil.rmtree(self.directory, ignore_errors=True)


def _flush(paths: Iterable[Path]) -> None:
    for path in paths:
        with path.open("rb") as file:
            os.fsync(file.fileno())
