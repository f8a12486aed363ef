"""Summaries and the import policy, checked against ``ipaddress``."""

from ipaddress import ip_network
from itertools import combinations, product

from hypothesis import given
from hypothesis import strategies as st

from apps.wan.routing.engine.route_policy import Announcement, review
from apps.wan.shared.engine.site_prefixes import summarise

PREFIXES = st.lists(
    st.builds(
        lambda first, third, length: str(ip_network(f"{first}.{third}.0/{length}", strict=False)),
        st.sampled_from(["10.1", "10.200", "172.20", "192.168", "100.64"]),
        st.integers(0, 255),
        st.integers(16, 26),
    ),
    max_size=20,
    unique=True,
)


@given(PREFIXES, st.integers(3, 10))
def test_a_summary_is_short_covers_everything_and_adds_only_private_addresses(prefixes, most):
    summary = [ip_network(prefix) for prefix in summarise(prefixes, most)]
    assert sum(network.is_private for network in summary) <= most
    assert all(any(map(ip_network(prefix).subnet_of, summary)) for prefix in prefixes)
    assert all(str(one) in prefixes or (one.is_private and len(prefixes) > most) for one in summary)


@given(PREFIXES, PREFIXES, PREFIXES)
def test_sites_never_overlap_and_a_second_review_changes_nothing(first, second, central):
    subnets, announced = {0: ["10.1.1.0/24"], 1: ["10.1.200.0/24"]}, [first, second, central]

    def accepted(held):
        rows = [Announcement(at, prefixes, held[at]) for at, prefixes in enumerate(announced)]
        found = review(rows, subnets, ["10.200.0.0/24", "10.0.0.0/8"], 100)
        return [{prefix for prefix, reason in reasons.items() if not reason} for reasons in found]

    held = accepted([(), (), ()])
    sites = [[*subnets[0], *held[0]], [*subnets[1], *held[1]], ["10.200.0.0/24"]]
    for both in combinations(sites, 2):
        assert not any(ip_network(one).overlaps(ip_network(other)) for one, other in product(*both))
    assert not any(ip_network(a).subnet_of(ip_network(b)) for a, b in product(held[2], sites[0] + sites[1]))
    assert accepted(held) == held


def test_a_branch_may_announce_within_an_aggregate_up_to_the_limit():
    rows = [
        Announcement(0, ["10.0.0.0/8"], held=["10.0.0.0/8"]),
        Announcement(1, ["10.5.0.0/24", "10.6.0.0/24"]),
    ]
    assert review(rows, {1: ["10.1.1.0/24"]}, ["0.0.0.0/0"], 1) == [
        {"10.0.0.0/8": ""},
        {"10.5.0.0/24": "", "10.6.0.0/24": "the gateway already has 1 learned prefixes"},
    ]
