"""A site's chain and a slice's chain on one attachment point."""

import json
from pathlib import Path

from apps.chains.engine.plane.addresses import addresses_of
from apps.chains.engine.plane.bulk import bulk_to_json
from apps.chains.engine.plane.operators import operator_table_from_json
from apps.chains.engine.plane.return_path import return_number
from tests.device.chains.agent.attachment.box import NO_CHAIN, ROLE, SERVER
from tests.device.chains.agent.rack_chains import chain_of, in_sequence
from tests.support.rack import SERVERS, Rack, Run
from tests.support.waiting import wait_until

SITE, SLICE = 7, 8


class Stack:
    """A site chain for all traffic, and a stacked chain for the traffic to and from ``SERVER``."""

    def __init__(self, box, site, stacked, *, offloads_flows=False, mode="transparent"):
        self.box, self.offloads_flows, self.mode = box, offloads_flows, mode
        self.chains = {SITE: chain_of(*site, name="site"), SLICE: chain_of(*stacked, name="slice")}
        self.epochs, self.trace = {SITE: 1, SLICE: 1}, None
        self._rack = Rack(None, Path())
        box.want(self._server_spec(), "chains.server")
        box.want(self._classifier_spec())
        box.start()
        wait_until(lambda: box.samples("chains.server") and len(self.counts("in")) == 4, "both chains run")

    def _runs(self):
        return [
            Run(
                chain,
                in_sequence(chain, SERVERS[0]),
                path=path,
                epoch=epoch,
                has_replies=True,
                timeout_us=60_000_000,
            )
            for path, chain in self.chains.items()
            for epoch in (1, 2)
        ]

    def _server_spec(self):
        return self._rack.server_spec(SERVERS[0], self._runs()) | {"fabric": "fabric1"}

    def _classifier_spec(self):
        paths, addresses = [], []
        for run in self._runs():
            nfs = [{"type": nf.type, "params": nf.params} for nf in run.chain.nfs]
            paths += [
                path | bulk_to_json(operator_table_from_json(path), nfs, offloads_flows=self.offloads_flows)
                for path in run.path_specs()
            ]
            if run.epoch == 1:
                addresses += [
                    one.to_json() for path in run.path_specs() for one in addresses_of(path["path"], nfs)
                ]

        def rules(number, end):
            stacked = {"path": number(SLICE), "match": {end: f"{SERVER}/32"}, "is_stacked": True}
            return [stacked, {"path": number(SITE), "match": {}}]

        return NO_CHAIN | {
            "mode": self.mode,
            "paths": paths,
            "addresses": addresses,
            "rules": rules(int, "dst"),
            "return_rules": rules(return_number, "src"),
            "active": self._active(),
            "trace": self.trace,
        }

    def _active(self):
        return {str(one): epoch for path, epoch in self.epochs.items() for one in (path, return_number(path))}

    def apply(self):
        """Send the classifier its spec, and wait until it has accepted it."""
        known, spec = len(self.box.states()), json.loads(json.dumps(self._classifier_spec()))

        def is_applied():
            if self.box.stored_spec() != spec:  # the agent also writes that file, after the previous change
                self.box.want(spec)
            return len(self.box.states()) > known

        wait_until(is_applied, "it is applied")

    def nf_pid(self, path):
        """Return the process that runs a chain's NFs."""
        chain = self.chains[path]

        def reported():
            pid = self.box.events("chains.server.state")[-1]["nfs"][f"{chain.name}/{chain.nfs[0].name}"][
                "pid"
            ]
            if Path(f"/proc/{pid}").exists():
                return pid
            self.box.want(
                self._server_spec(), "chains.server"
            )  # it was replaced; a new revision reports the state
            return None

        return wait_until(reported, "the NFs' process is known", every_s=0.5)

    def counts(self, column):
        """Return a column of the classifier's samples, by path."""
        samples = self.box.samples(ROLE)
        return dict(zip(samples.get("path", ()), samples.get(column, ()), strict=True))
