"""Several chains on one attachment point."""

from pathlib import Path

from apps.chains.engine.chain import Chain
from apps.chains.engine.plane.addresses import addresses_of
from apps.chains.engine.plane.bulk import bulk_to_json
from apps.chains.engine.plane.operators import operator_table_from_json
from apps.chains.engine.plane.return_path import functions_back, return_number
from tests.bed.inline import ROLE, SERVER, SERVER_ROLE
from tests.device.chains.agent.rack_chains import chain_of
from tests.support.chain_specs import MACS, NO_CHAIN, SERVERS, Run, in_sequence, server_spec
from tests.support.waiting import wait_until

FIRST, SITE, SLICE = 6, 7, 8


class Stack:
    """A site chain for all traffic, and behind it a stacked chain for the traffic to and from ``SERVER``.

    Args:
        site: NFs, or a whole chain, whose programs the kernel may steer.
        first: the NFs of a third chain, which takes all traffic before them.
        skips: the chains that the stacked chain skips.
        rules: replaces ``rules`` and ``return_rules`` of the spec.
    """

    def __init__(
        self, box, site, stacked, *, first=(), skips=(), rules=None, offloads_flows=False, mode="transparent"
    ):
        self.box, self.offloads_flows, self.mode, self.skips = box, offloads_flows, mode, skips
        named = {FIRST: ("first", first), SITE: ("site", site), SLICE: ("slice", stacked)}
        self._steers = isinstance(site, Chain)
        self.chains = {
            path: nfs if isinstance(nfs, Chain) else chain_of(*nfs, name=name)
            for path, (name, nfs) in named.items()
            if nfs
        }
        self.epochs, self.trace, self._rules = dict.fromkeys(self.chains, 1), None, rules or {}
        box.agent.want(SERVER_ROLE, self._server_spec())
        box.agent.want(ROLE, self._classifier_spec())
        box.start()
        wait_until(
            lambda: box.samples(SERVER_ROLE) and len(self.counts("in")) == len(self._active()),
            "the chains run",
        )

    def _runs(self):
        return [
            Run(
                chain,
                in_sequence(chain, SERVERS[0]),
                path=path,
                epoch=epoch,
                has_replies=True,
                timeout_us=60_000_000,
                local=SERVERS[0] if self._steers else "",
                peers=MACS,
            )
            for path, chain in self.chains.items()
            for epoch in ((1,) if self._steers else (1, 2))
        ]

    def _server_spec(self):
        return server_spec(SERVERS[0], self._runs()) | {"fabric": "fabric1"}

    def _classifier_spec(self):
        paths, addresses = [], []
        for run in self._runs():
            nfs = run.settings()
            paths += [
                path | bulk_to_json(operator_table_from_json(path), nfs, offloads_flows=self.offloads_flows)
                for path in run.path_specs()
            ]
            if run.epoch == 1:
                addresses += [
                    one.to_json() for path in run.path_specs() for one in addresses_of(path["path"], nfs)
                ]

        def rules(number, end, skips=()):
            stacked = {"match": {end: f"{SERVER}/32"}, "skips": list(skips)}
            return [
                {"path": number(path), **(stacked if path == SLICE else {})}
                for path in self.chains
                if str(number(path)) in self._active()
            ]

        return NO_CHAIN | {
            "mode": self.mode,
            "paths": paths,
            "addresses": addresses,
            "rules": rules(int, "dst", self.skips),
            "return_rules": rules(return_number, "src"),
            "active": self._active(),
            "trace": self.trace,
            **self._rules,
        }

    def _active(self):
        back = {
            return_number(path): one for path, one in self.epochs.items() if functions_back(self.chains[path])
        }
        return {str(path): epoch for path, epoch in (self.epochs | back).items()}

    def apply(self):
        """Send the classifier its spec, and wait until it has accepted it."""
        self.box.agent.want(ROLE, self._classifier_spec())
        self.box.agent.wait_applied()

    def nf_pid(self, path):
        """Return the process that runs a chain's NFs."""
        chain = self.chains[path]

        def reported():
            pid = self.box.agent.state(SERVER_ROLE)["nfs"][f"{chain.name}/{chain.nfs[0].name}"]["pid"]
            if Path(f"/proc/{pid}").exists():
                return pid
            # it was replaced; a new revision reports the state
            self.box.agent.want(SERVER_ROLE, self._server_spec())
            return None

        return wait_until(reported, "the NFs' process is known", every_s=0.5)

    def counts(self, column):
        """Return a column of the classifier's samples, by path."""
        samples = self.box.samples(ROLE)
        return dict(zip(samples.get("path", ()), samples.get(column, ()), strict=True))
