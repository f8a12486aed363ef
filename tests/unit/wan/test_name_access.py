"""The names that a host may resolve follow from its zone and rules."""

import pytest

from apps.wan.formats.lan_spec import LanSpec
from apps.wan.lan.engine.name_access import Access, name_access
from apps.wan.zones.agent.list_sets import ListSets
from apps.wan.zones.engine.rules import rules_of
from nfvportal.common.errors import InvalidInputError

NONE, INTERNAL, PUBLIC, ALL = Access.NONE, Access.INTERNAL, Access.PUBLIC, Access.ALL


@pytest.mark.parametrize(
    ("zone", "rules", "expected"),
    [
        ("trusted", [], {"": ALL}),
        ("trusted", ["deny any to internet tcp:25", "deny any to list:feed"], {"": ALL}),
        (
            "trusted",
            ["deny 10.1.0.7 to internet", "deny 10.9.0.7 to any"],
            {"fd00:1::/64": NONE, "10.1.0.7/32": INTERNAL, "::/0": NONE, "": ALL},
        ),
        (
            "trusted",
            ["allow 10.1.0.7 to any", "deny 10.1.0.0/25 to any"],
            {"fd00:1::/64": NONE, "10.1.0.7/32": ALL, "10.1.0.0/25": INTERNAL, "::/0": NONE, "": ALL},
        ),
        (
            "trusted",
            ["allow fd00:1::9 to any", "deny 10.1.0.7 to any"],
            {"fd00:1::9/128": ALL, "fd00:1::/64": NONE, "10.1.0.7/32": INTERNAL, "::/0": NONE, "": ALL},
        ),
        ("trusted", ["allow 10.1.0.0/24 to any", "deny 10.0.0.0/8 to any"], {"fd00:1::/64": NONE, "": ALL}),
        ("trusted", ["deny 10.1.0.7 to internet tcp:25"], {"": ALL}),
        ("trusted", ["deny 10.0.0.0/8 to internet"], {"": INTERNAL}),
        ("trusted", ["deny site:here to internet", "allow any to gateway udp:53"], {"": ALL}),
        ("internet_only", ["allow any to any", "allow any to gateway"], {"": PUBLIC}),
        ("internet_only", ["deny network:own to internet"], {"": NONE}),
        ("isolated", ["allow network:other to any", "allow any to 192.0.2.1"], {"": NONE}),
        ("isolated", ["allow zone:isolated to internet udp:123"], {"": PUBLIC}),
        ("isolated", ["allow network:own to 10.2.0.5 tcp:554"], {"": INTERNAL}),
        ("isolated", ["allow network:own to any"], {"": ALL}),
    ],
)
def test_access(zone, rules, expected):
    lan = LanSpec(sites={"here": ("10.1.0.0/24",)})
    found = name_access("own", zone, ["10.1.0.0/24", "fd00:1::/64"], rules_of(rules), lan)
    assert list(found.items()) == list(expected.items())


def test_a_denied_host_cannot_ask_from_the_prefix_of_another_network_on_its_link():
    rules = rules_of(["deny 10.2.0.0/24 to internet"])
    found = name_access("own", "trusted", ["10.1.0.0/24", "fd00:1::/64"], rules, LanSpec(), ["10.2.0.0/24"])
    assert found == {"fd00:1::/64": NONE, "::/0": NONE, "": ALL}


def test_a_list_becomes_one_hash_set_for_each_length():
    sets = ListSets(0, 6, ["2001:db8::/29", "2001:db8:1::/48", "2001:db8:2::/48"])
    assert list(sets.matches("ip6 saddr")) == [
        "ip6 saddr & ffff:fff8:: @list0_29",
        "ip6 saddr & ffff:ffff:ffff:: @list0_48",
    ]
    assert "interval" not in "".join(sets.sets()), "a large one stalls the gateway"
    with pytest.raises(InvalidInputError, match="only one end"):
        rules_of(["deny list:a to list:b"])
