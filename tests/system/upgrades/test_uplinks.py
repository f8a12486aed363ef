"""The branches of earlier releases get the uplinks below their tunnels."""

import pytest

from apps.wan.formats.gateway_spec import parse_settings
from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.pairs.portal.models import WanLink
from tests.system.upgrades.installation import RELEASES


@pytest.mark.parametrize("release", RELEASES[-1:])
def test_an_uplink_has_the_values_and_the_mark_of_its_tunnel(release, upgraded):
    tunnels = WanLink.objects.filter(pair__carries_internet=True, link__is_trusted=False)
    tunnels = list(tunnels.exclude(link__tunnel_port=None).order_by("-pair_id"))
    assert tunnels
    for uplink, row in {row.uplink: row for row in tunnels}.items():
        assert (uplink.gateway, uplink.number) == (row.pair.gateway_a, row.link.tunnel_port)
        assert (uplink.capacity_bps, uplink.provider) == (row.link.capacity_bps, row.link.provider)
        headquarters = parse_settings(gateway_spec(row.pair.gateway_b))
        assert (headquarters.internet, headquarters.uplinks) == (None, ())
