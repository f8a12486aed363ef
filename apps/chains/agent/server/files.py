"""What a chain server keeps on its disk, so that a restart brings back exactly what was running."""

import asyncio
import hashlib
import logging
import shutil
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from apps.chains.agent.hosts.programs.installed import manifest_named
from apps.chains.agent.hosts.programs.live import merge_live
from apps.chains.agent.hosts.programs.workspace import PROGRAMS, RULE_SETS, directory_name, rule_set_path
from apps.chains.agent.server.versions import remove_unused, with_versions
from apps.chains.formats.device_spec import NfSpec, parse_server_spec
from apps.chains.formats.websites import URL_FILTER
from nfvportal.agent.files import read_json, replace_bytes, replace_json
from nfvportal.agent.lists import ListStore
from nfvportal.agent.role import DownloadingContext, RoleContext
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.name_lists import parse_list_versions

logger = logging.getLogger(__name__)
RULE_SET_BYTES_MAX: Final = 100_000_000
Spec = Mapping[str, Any]


class ServerFiles:
    """The last good spec, the copies of installed NFs, downloaded rule sets, and the lasting directories of programs.

    Attributes:
        good: the last result of ``resolve`` that was applied, also by an earlier run of the agent.
    """

    def __init__(self, context: RoleContext) -> None:
        self._context, self._home = context, context.state_dir.absolute()
        self._lists = ListStore(context)
        self._path, self._copies = self._home / "last-good.json", self._home / "nf-code"
        try:
            self.good: Spec | None = read_json(self._path, None)
        except InvalidInputError as error:
            logger.error("could not read the last good configuration: %s", error)
            self.good = None

    def is_accepted(self, nf: NfSpec) -> bool:
        """Whether the last good spec has this NF, with the same code and parameters."""
        wanted = nf.instance, nf.type, nf.code, nf.params
        rows = self.good.get("nfs", ()) if self.good else ()
        return any(
            (row["instance"], row["type"], row.get("code", ""), row.get("params", {})) == wanted
            for row in rows
        )

    def resolve(self, spec: Spec) -> Spec:
        """Return a spec whose NFs name their files. It blocks, and raises as ``with_versions`` does."""
        parse_server_spec(spec)
        (self._home / RULE_SETS).mkdir(parents=True, exist_ok=True)
        nfs = with_versions(spec.get("nfs") or (), self.good["nfs"] if self.good else None, self._copies)
        return {**spec, "nfs": [{**nf, "home": str(self._home), "lists": self._lists_of(nf)} for nf in nfs]}

    def lacks_lists(self, spec: Spec) -> bool:
        """Whether a spec needs a download of a block list."""
        return bool(self._lists.lacks(parse_list_versions("lists", spec.get("lists", {}))))

    async def download_lists(self, spec: Spec) -> str:
        """Fetch the block lists of a spec; return what failed. Such a list keeps the version that it had."""
        return await self._lists.fetch(parse_list_versions("lists", spec.get("lists", {})))

    def prune_lists(self, spec: Spec) -> None:
        """Delete the versions of block lists that a spec, which runs now, does not need."""
        self._lists.prune(spec.get("lists", {}))

    def _lists_of(self, nf: Spec) -> dict[str, str]:
        names = (nf.get("params") or {}).get("lists", ()) if nf["type"] == URL_FILTER else ()
        return (
            {name: str(folder) for name, folder in self._lists.folders.items() if name in names}
            if names
            else {}
        )

    async def download(self, nfs: Iterable[NfSpec]) -> None:
        """Fetch the rule sets that these NFs need, and that the server lacks. Raises ``InvalidInputError``."""
        for reference, path in self._rule_sets(nfs):
            if path.exists():
                continue
            try:
                if not isinstance(self._context, DownloadingContext):
                    raise OSError("this agent has no portal")
                content = await self._context.download(
                    f"/chains/rule-sets/files/{path.name}", RULE_SET_BYTES_MAX
                )
                if hashlib.sha256(content).hexdigest() != path.name:
                    raise OSError("it does not match its checksum")
                await asyncio.to_thread(replace_bytes, path, content)
            except OSError as error:
                name = reference.partition("@")[0]
                raise InvalidInputError("nfs", f"cannot download the rule set {name}: {error}") from error

    def keep(self, spec: Spec) -> None:
        """Note that a result of ``resolve`` runs, and delete the files that it does not need."""
        if spec != self.good:
            try:
                replace_json(self._path, spec)
            except OSError as error:
                logger.error("could not save the last good configuration: %s", error)
                return
            finally:
                self.good = spec
        nfs = merge_live(parse_server_spec(spec).nfs)
        remove_unused(spec["nfs"], self._copies)
        for path in set(self._home.glob(f"{RULE_SETS}/*")) - {path for _, path in self._rule_sets(nfs)}:
            path.unlink(missing_ok=True)
        for path in self._home.glob(f"{PROGRAMS}/*"):
            if path.name not in map(directory_name, nfs):
                shutil.rmtree(path, ignore_errors=True)

    def remove(self) -> None:
        """Delete everything."""
        self._path.unlink(missing_ok=True)
        for folder in (self._copies, self._home / RULE_SETS, self._home / PROGRAMS):
            shutil.rmtree(folder, ignore_errors=True)

    def _rule_sets(self, nfs: Iterable[NfSpec]) -> Iterator[tuple[str, Path]]:
        for nf in nfs:
            if (
                "rule_sets" in nf.params
                and (manifest := manifest_named(nf.type, nf.code))
                and manifest.has_rules
            ):
                for reference in manifest.checked(nf.params)["rule_sets"]:
                    yield reference, rule_set_path(self._home, reference)
