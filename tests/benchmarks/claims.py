"""The claims that ``nfvportal paper`` prints: what papers and peers report, and the benchmark row for each."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Claim:
    """One claim.

    Args:
        claim: one line for the report.
        paper: what the publication reports; empty where its figures are not available (never guessed).
        peer: what systems in use do, with their name.
        suite: benchmark suite that measures it.
        figure: name of the row in that suite.
    """

    claim: str
    paper: str
    peer: str
    suite: str
    figure: str


CLAIMS: tuple[Claim, ...] = (
    Claim(
        "MPTCP throughput lost when a WAN link is black-holed",
        "",
        "kernel MPTCP alone: measured in the same run (row mptcp_alone_lost)",
        "wan",
        "mptcp_reroute_lost",
    ),
    Claim(
        "Reduction of lost throughput, compared with kernel MPTCP alone",
        "",
        "kernel MPTCP alone = 1",
        "wan",
        "lost_improvement",
    ),
    Claim(
        "Gap in a UDP flow during failover",
        "",
        "mwan3 about 50 s, pfSense 14 s or more, OpenMPTCProuter 9 to 15 s, Cisco SD-WAN about 7 s, FRR BFD 0.9 s",
        "wan",
        "udp_gap",
    ),
    Claim(
        "Link aggregation: throughput relative to the payload capacity of all links",
        "",
        "without aggregation: the bandwidth of one link",
        "wan",
        "aggregate_ratio",
    ),
    Claim("Time to reroute 10,000 routes", "", "route by route: 63 to 78 ms", "wan", "flip_10000_routes"),
    Claim(
        "Time until the browser shows a failover, p95",
        "",
        "",
        "paint",
        "paint_p95",
    ),
    Claim(
        "Latency saved by parallel NFs, emulated",
        "HybridSFC (NFV-SDN 2019): -51 %, chains and load not available; theory at utilisation 0.5: -42.8 %",
        "no orchestrator in use converts chains to parallel graphs with a merge",
        "chains",
        "emulator: 3 balanced NFs at utilization .5, latency saved",
    ),
    Claim(
        "Plans that are slower than the sequential chain",
        "PPC (ToN 2021): full parallelism can be slower",
        "",
        "chains",
        "emulator: plans slower than sequential",
    ),
    Claim(
        "Latency saved by parallel NFs, real processes",
        "NFP (SIGCOMM 2017): -12.9 % and -35.9 % on two real chains",
        "",
        "chains",
        "plane: 3 NFs that wait 1 ms, p50 saved",
    ),
    Claim(
        "Share of NF pairs that can run in parallel",
        "NFP (SIGCOMM 2017): 53.8 % of pairs, 41.5 % without copying",
        "",
        "chains",
        "analysis: NFP's pairs that can run in parallel",
    ),
    Claim(
        "Latency saved compared with full parallelism",
        "PPC (ToN 2021): -35.2 % against full parallelism, -47.2 % against sequential, chains not available",
        "NFP: parallel wherever allowed",
        "chains",
        "emulator: planned against full parallelism, latency saved",
    ),
    Claim(
        "Latency saved compared with greedy segmentation",
        "",
        "",
        "chains",
        "emulator: planned against greedy segments, latency saved",
    ),
    Claim(
        "Throughput of the hybrid chain, relative to the sequential chain",
        "HybridSFC (NFV-SDN 2019): 1.42 to 1.87 times the sequential chain's",
        "",
        "chains",
        "plane: VPN, monitor, firewall, LB, throughput hybrid over sequential",
    ),
    Claim(
        "Additional CPU time of the hybrid chain",
        "HybridSFC (NFV-SDN 2019): +7 %",
        "NFP: 8.8 % more bytes for the chain with copies",
        "chains",
        "plane: VPN, monitor, firewall, LB, processor time hybrid more than sequential",
    ),
    Claim(
        "Differences from the sequential chain's output while NFs are killed",
        "",
        "",
        "chains",
        "proof: vpn, problems in bytes, states and counters",
    ),
    Claim(
        "Subflow association at 1 % sampling: recall",
        "SAMPO: close to 100 % at 1 % sampling",
        "tshark: measured in the same run (row tshark, full, sampling 0.01: recall)",
        "mptcp",
        "full, 64 bit, sampling 0.01: recall",
    ),
    Claim(
        "Subflow association at 1 % sampling: precision",
        "",
        "",
        "mptcp",
        "full, 64 bit, sampling 0.01: precision",
    ),
    Claim(
        "Recall with 32-bit sequence numbers, where both directions are sampled",
        "",
        "mptcptrace and mptcpcrunch: version 0 only, and need the handshake",
        "mptcp",
        "full, 32 bit, sampling 0.01: recall",
    ),
    Claim(
        "Recall on a capture that starts after the handshakes",
        "",
        "tshark: measured in the same run (row tshark, mid-start, sampling 1: recall)",
        "mptcp",
        "mid-start, 64 bit, sampling 1: recall",
    ),
    Claim(
        "Capture analysis speed, relative to tshark",
        "",
        "tshark = 1, measured in the same run on one core",
        "mptcp",
        "speed: ratio to tshark",
    ),
    Claim(
        "Time to associate a subflow in live traffic, p95",
        "",
        "no known tool associates subflows from live samples",
        "mptcp",
        "live: second sample to association, p95",
    ),
)
