"""Part ``rules`` of suite ``wan``: a policy of 2,000 zone rules with large groups, beside one of ten.

A host sends to the Internet through a real agent's gateway. The rule that allows it is the last.
"""

import time

from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.offline_wan import OfflineWan, offline_wan
from tests.bed.wan_specs import SERVER, lan
from tests.benchmarks.wan_peers import download_mbps, ratio_row, series

RULE_COUNT, GROUP_SIZE, APPLY_GOAL_S = 2000, 10_000, 5.0


def rule_rows(options: BenchOptions) -> list[Row]:
    """Return the time until the agent has applied the policy, and the throughput."""
    count = 1 if options.quick else options.repetitions or 5
    times_s = []
    with offline_wan() as wan:

        def with_few() -> int:
            _apply(wan, 10)
            return download_mbps("host", "net", SERVER)

        def with_many() -> int:
            times_s.append(_apply(wan, RULE_COUNT))
            return download_mbps("host", "net", SERVER)

        _apply(wan, 10)
        rate = ratio_row("rate_with_2000_rules_of_ten", count, {"2,000": with_many, "ten": with_few})
    return [series("apply_2000_rules", times_s, "s", APPLY_GOAL_S), rate]


def _apply(wan: OfflineWan, rule_count: int) -> float:
    size = GROUP_SIZE if rule_count == RULE_COUNT else 1
    groups = {
        f"addresses:g{number}": [f"{100 + number}.{at // 250}.{at % 250}.7" for at in range(size)]
        for number in range(3)
    }
    rules = [*map(_rule, range(rule_count - 1)), "allow network:staff to internet"]
    settings = lan(rules=rules, groups=groups | {"ports:web": ["tcp:80", "udp:443"]})
    started_s = time.monotonic()
    wan.configure(lan=settings)
    return time.monotonic() - started_s


def _rule(at: int) -> str:
    host = f"{at // 250}.{at % 250}"
    return (
        f"deny 10.1.{host} to addresses:g{at % 3} tcp:{1000 + at}",
        f"allow network:guests to 172.16.{host} ports:web",
        f"allow addresses:g1 to network:staff tcp:{at} udp:{at}",
        f"deny zone:trusted to internet tcp:{at}",
    )[at % 4]
