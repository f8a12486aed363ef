"""Only the device layer chooses the numbers that features use in the kernel."""

import ast
import re

import pytest

from nfvportal.datapath.linux.allocation import PLUGIN_POOLS
from nfvportal.datapath.linux.numbers import BUILT_IN
from nfvportal.manifest import MANIFEST
from nfvportal.plugins import AppManifest, KernelNumbers
from nfvportal.plugins.discovery import AppError
from nfvportal.plugins.kernel_numbers import allocate_all
from nfvportal.plugins.registry import Registry
from tests import CHECKOUT

IN_TEXT = re.compile(r"\bhook \S+ .*priority|\bmark (set|==|!=)? ?(0x\w+|[1-9])|\b(lookup|fwmark|proto) \d")
# It routes only inside a network namespace that it has just created.
IN_OWN_NAMESPACE = CHECKOUT / "apps/chains/agent/hosts/programs/two_sided.py"
NUMBERED_ARGUMENTS = {"priority", "table", "protocol", "mark", "fwmark"}
DOCUMENTED = {
    ("protocol", 200), ("protocol", 201), ("protocol", 203), ("protocol", 207), ("protocol", 209), ("protocol", 219),
    ("mark", 0x4E430001), ("mark", 0x4E440001), ("table", 0x4E460000), ("rule priority", 5_000),
}  # fmt: skip


def chosen_numbers(source):
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Constant(str(text)) if found := IN_TEXT.search(text):
                yield found[0]
            case ast.Constant(int(number)) if any(
                number > 1 << 16 and number in block.numbers for block in BUILT_IN.blocks
            ):
                yield hex(number)
            case ast.Call(ast.Name("Hook" | "Allocation" as name)):
                yield name
            case ast.Call(ast.Name("Route" | "Rule" | "PolicyRoutes"), arguments, keywords):
                named = [each.value for each in keywords if each.arg in NUMBERED_ARGUMENTS]
                for each in (*arguments[:2], *named):
                    if isinstance(each, ast.Constant) and isinstance(each.value, int) and each.value:
                        yield ast.unparse(node)


@pytest.mark.slow
def test_no_app_chooses_a_kernel_number():
    found = {
        f"{path.relative_to(CHECKOUT)}: {number}"
        for path in CHECKOUT.glob("apps/*/agent/**/*.py")
        if path != IN_OWN_NAMESPACE
        for number in chosen_numbers(path.read_text())
    }
    assert found == set()


@pytest.mark.parametrize(
    "source",
    [
        '"type filter hook forward priority 7"',
        '"meta mark set 0x7"',
        "0x4E450001",
        "Rule(77, table)",
        "Hook(a, 7)",
    ],
)
def test_a_chosen_number_would_be_found(source):
    assert list(chosen_numbers(source))


def test_documented_numbers_keep_their_values():
    assert {(block.space, block.numbers[0]) for block in BUILT_IN.blocks} >= DOCUMENTED


def app(name, **request):
    return AppManifest(name=name, title=name, kernel_numbers={f"{name}.x": KernelNumbers(**request)})


@pytest.mark.parametrize("space", PLUGIN_POOLS)
def test_a_plugin_gets_the_same_free_numbers_whatever_else_is_installed(space):
    pool, dns = PLUGIN_POOLS[space], app("dns", space=space, count=2)
    assert not [
        block
        for block in BUILT_IN.blocks
        if block.space == space and block.numbers.start < pool.stop and pool.start < block.numbers.stop
    ]
    numbers = allocate_all([dns])["dns.x"]
    free = next(number for number in pool if number not in numbers)
    assert allocate_all([app("ntp", space=space, first=free), dns])["dns.x"] == numbers
    assert [number in pool for number in numbers] == [True, True]


@pytest.mark.parametrize(
    ("asked", "message"),
    [
        (
            {"space": "protocol", "first": 210, "count": 2},
            "ntp.x and dns.x both use the protocol number 211; set first",
        ),
        ({"space": "protocol", "first": 201}, "ntp.x is outside the pool; .* within 210 to 218"),
        ({"space": "protocol", "count": 10}, "must ask for 1 to 9 numbers"),
        ({"space": "vlan"}, "must use one of the spaces protocol, table"),
    ],
)
def test_a_collision_or_a_wrong_request_stops_the_start(asked, message):
    with pytest.raises(AppError, match=message):
        Registry(MANIFEST, [app("dns", space="protocol", first=211), app("ntp", **asked)])
