"""Association of subflows at a gateway, and their placement on links."""

from hypothesis import given
from hypothesis import strategies as st

from apps.wan.bonding.engine.disjoint_paths import Demand, plan_routes
from apps.wan.bonding.engine.subflow_packets import Flow, SubflowPacket, parse_packet
from apps.wan.bonding.engine.subflow_table import CLOSING_S, IDLE_S, MAX_SIBLINGS, MAX_SUBFLOWS, SubflowTable

RATES = {"fiber": 50, "dsl": 20, "lte": 10, "satellite": 10}
HOME = dict(enumerate(RATES, 1))
LINKS, SUBNETS = st.sampled_from(list(RATES)), st.sampled_from(list(HOME))
MAPS = st.fixed_dictionaries(dict.fromkeys(HOME, LINKS))


@given(st.lists(SUBNETS, max_size=6), st.frozensets(LINKS), MAPS, MAPS)
def test_no_link_is_shared_while_an_allowed_one_is_free(subnets, excluded, home, current):
    routes = plan_routes([Demand(subnet, excluded) for subnet in subnets], home, current, RATES)
    used = {current[route] for route in routes}
    assert len(used) == len(routes) or used | excluded >= set(current.values())
    assert all(
        route == own or current[route] not in excluded for route, own in zip(routes, subnets, strict=True)
    )


@given(st.lists(SUBNETS, max_size=6), SUBNETS, LINKS)
def test_failure_moves_only_the_subflows_of_the_failed_link(subnets, failed, substitute):
    demands = list(map(Demand, subnets))
    before, after = (plan_routes(demands, HOME, each, RATES) for each in (HOME, {**HOME, failed: substitute}))
    assert all(old in (new, failed) for old, new in zip(before, after, strict=True))


@given(st.binary(max_size=38))
def test_malformed_options_do_not_hide_the_flow(rest):
    packet = (
        b"\x45" + bytes(8) + b"\x06" + bytes(10) + b"\0\1\0\2" + bytes(8) + b"\xf0\x02" + bytes(6) + b"\x1e"
    )
    assert parse_packet(packet + rest).flow == Flow(bytes(4), 1, bytes(4), 2)
    assert parse_packet(packet[: len(rest)]) is None


def take(table, port, *tokens, pair=1, **fields):
    packet = SubflowPacket(Flow(b"here", port, b"away", 443), tokens=tokens, **fields)
    connection = table.take(packet, pair, 1, 0.0, is_outgoing=True)
    return connection and [each.flow.src_port for each in connection.subflows]


def test_joins_find_their_connection_by_either_token():
    table = SubflowTable()
    take(table, 1, b"client", b"server")
    assert take(table, 2, b"server") == [1, 2]
    assert take(table, 2, b"server") is None, "a retransmission"
    assert take(table, 3, b"server", pair=2) is None
    take(table, 2, b"reused", b"port")
    assert take(table, 4, b"client") == [1, 4]


def test_detour_outlasts_the_first_fin():
    table = SubflowTable()
    take(table, 1, b"token")
    (subflow,) = table.subflows.values()
    subflow.detour = 2
    take(table, 1, is_closing=True)
    assert not table.rerouted
    table.expire(CLOSING_S + 1)
    assert (table.rerouted, table.subflows) == ({subflow.flow}, {})


def test_memory_is_bounded():
    table = SubflowTable()
    for port in range(100):
        take(table, port, b"token")
    assert len(table.subflows) == MAX_SIBLINGS
    for port in range(MAX_SUBFLOWS + 100):
        take(table, port, port.to_bytes(4))
    assert len(table.subflows) == len(table._by_token) == MAX_SUBFLOWS
    table.expire(IDLE_S + 1)
    assert not table._by_token
