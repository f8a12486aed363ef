"""The specs that the portal would send to the servers and the classifier of a chain."""

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any

from apps.chains.engine.chain import Chain
from apps.chains.engine.hybrid import Nf, Node, Parallel, Series
from apps.chains.engine.nfs.registry import may_reply
from apps.chains.engine.plane.bulk import bulk_to_json
from apps.chains.engine.plane.compile import CLASSIFIER, compile_plan
from apps.chains.engine.plane.operators import (
    Operator,
    OperatorKind,
    OperatorTable,
    operator_table_from_json,
    operator_table_to_json,
)
from apps.chains.engine.plane.return_path import return_number, return_table
from apps.chains.engine.plane.segments import port_numbers
from apps.chains.engine.streams.profile import reassembly_to_json
from apps.chains.formats.device_spec import SPLIT_BY
from apps.chains.formats.path_layout import layout_of
from nfvportal.common.inputs.records import write_record

SERVERS = ("dc-server-1", "dc-server-2", "dc-server-3")
MACS = {CLASSIFIER: "02:09:00:00:01:00"} | {name: f"02:09:00:00:01:0{i}" for i, name in enumerate(SERVERS, 1)}
NO_CHAIN = {"fabric": "fabric0", "ingress": "lan0", "egress": "wan0", "paths": []}


class Run:
    """One epoch of one path: a plan, ready to be installed; with the way back if replies count (``has_replies``).

    Args:
        root: of several routes a sequence, and ``split`` among the limits.
        params: settings of a function on a route, by index and route, where they are not the chain's.
        appliances: the instances of each, by NF name.
        local: the server on the classifier's machine, if the kernel is to steer packets through its NFs.
    """

    def __init__(
        self,
        chain: Chain,
        root: Node | Sequence[Node],
        *,
        path: int = 7,
        epoch: int = 1,
        has_replies: bool = False,
        params: Mapping[tuple[int, int], Mapping[str, Any]] = MappingProxyType({}),
        appliances: Mapping[str, Any] = MappingProxyType({}),
        local: str = "",
        **limits: Any,
    ) -> None:
        self.local = local
        self.chain, self.appliances, self.ports = chain, appliances, port_numbers(chain, appliances)
        roots = (root,) if isinstance(root, Nf | Series | Parallel) else root
        self.table = compile_plan(chain, *roots)
        self.back = return_table(chain, *roots) if has_replies else None
        self.params = params
        self.path = path
        self.epoch = epoch
        self.limits = limits

    def settings(self) -> list[dict[str, Any]]:
        """Return what the portal derives a path's shortcuts from, for each NF."""
        return [
            {
                "type": nf.type,
                "params": nf.params,
                "writes": sorted(nf.profile.writes),
                "port": self.ports.get(index, 0),
                "attachment": nf.attachment,
                **reassembly_to_json(nf),
            }
            for index, nf in enumerate(self.chain.nfs)
        ]

    def _table_spec(self, table: OperatorTable) -> dict[str, Any]:
        layout = layout_of(table, self.table, self.settings(), self.local)
        return {
            **operator_table_to_json(layout.table),
            "segments": list(map(write_record, layout.segments)),
            "steered": layout.steered and write_record(layout.steered),
        }

    def is_steered(self, index: int) -> bool:
        return index in layout_of(self.table, self.table, self.settings(), self.local).steered_nfs

    def path_spec(self) -> dict[str, Any]:
        """Return the path as devices get it."""
        return {
            "path": self.path,
            "epoch": self.epoch,
            "chain": self.chain.name,
            **self._table_spec(self.table),
            "peers": MACS,
            "may_reply": any(may_reply(nf.type, nf) for nf in self.chain.nfs),
            **self.limits,
        }

    def path_specs(self) -> list[dict[str, Any]]:
        """Return both directions as devices get them."""
        there = self.path_spec()
        if self.back is None:
            return [there]
        number = return_number(self.path)
        return [there, {**there, "path": number, "is_return": True, **self._table_spec(self.back)}]

    def nfs_on(self, server: str) -> dict[str, Operator]:
        """Return the network functions of a server, by instance."""
        found = {}
        for operator in self.table.operators:
            if operator.kind is OperatorKind.NF and operator.server == server:
                name = f"{self.chain.name}/{self.chain.nfs[operator.nf_index or 0].name}"
                found[f"{name}.{operator.route + 1}" if operator.route else name] = operator
        return found


def server_spec(server: str, runs: Sequence[Run]) -> dict[str, Any]:
    """Return the spec of a server."""
    rows: dict[str, dict[str, Any]] = {}
    for run in runs:
        for instance, operator in run.nfs_on(server).items():
            index, route = operator.nf_index or 0, operator.route
            nf = run.chain.nfs[index]
            params = dict(run.params.get((index, route), nf.params))
            key = f"{instance} {nf.type} {sorted(params.items())}"
            row = rows.setdefault(
                key,
                {
                    "instance": instance,
                    "type": nf.type,
                    "params": params,
                    "path": run.path,
                    "route": route,
                    "return_path": return_number(run.path) if run.back else 0,
                    "indexes": {},
                    "port": run.ports.get(index, 0),
                    "appliances": run.appliances.get(nf.name),
                    "is_steered": run.is_steered(index),
                    **reassembly_to_json(nf),
                },
            )
            row["indexes"][str(run.epoch)] = index
    paths = [path for run in runs for path in run.path_specs()]
    return {"fabric": "fabric", "paths": paths, "nfs": list(rows.values())}


def classifier_spec(runs: Sequence[Run], active: int | None = None, trace: object = None) -> dict[str, Any]:
    """Return the spec of the classifier."""
    epochs = {run.path: run.epoch for run in runs}
    back = {return_number(run.path): run.epoch for run in runs if run.back}
    if active is not None:
        epochs = dict.fromkeys(epochs, active)
    return {
        "fabric": "fabric",
        "ingress": "ingress",
        "egress": "egress",
        "rules": [{"path": path, "match": {}} for path in epochs],
        "return_rules": [{"path": path, "match": {}} for path in back],
        "paths": [path for run in runs for path in run.path_specs()],
        "active": {str(path): epoch for path, epoch in {**epochs, **back}.items()},
        **({"trace": trace} if trace is not None else {}),
    }


def in_sequence(chain: Chain, server: str) -> Node:
    """Return the chain as it was drawn, on one server."""
    return Series(tuple(Nf(index, server) for index in range(len(chain.nfs))))


def specs_of(
    chain: Chain,
    device: str,
    *,
    offloads_flows: bool = True,
    epoch: int = 1,
    root: Node | None = None,
    appliances: Mapping[str, Any] | None = None,
    **limits: Any,
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the specs of server and classifier for a chain on one device, whose fabric is ``fabric0``-``fabric1``."""
    split = {"buckets": list(range(chain.instances)), "by": list(SPLIT_BY), "keeps_siblings": True}
    runs = [
        Run(
            chain,
            [root or in_sequence(chain, device)] * chain.instances,
            split=split if chain.instances > 1 else None,
            epoch=epoch,
            has_replies=True,
            appliances=appliances or {},
            local=device if offloads_flows else "",
            peers={**MACS, device: MACS[SERVERS[0]]},
            **limits,
        )
    ]
    interfaces = {key: NO_CHAIN[key] for key in ("fabric", "ingress", "egress")}
    classifier = classifier_spec(runs) | interfaces
    for path in classifier["paths"]:
        path |= bulk_to_json(
            operator_table_from_json(path), runs[0].settings(), offloads_flows=offloads_flows
        )
    return server_spec(device, runs) | {"fabric": "fabric1"}, classifier
