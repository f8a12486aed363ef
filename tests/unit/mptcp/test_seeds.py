"""The demo's sensors: specs that the agent understands, safe to repeat, people's choices kept."""

import pytest

from apps.mptcp.agent.sensor import parse_sensor_spec
from apps.mptcp.seeds import seed_demo
from apps.mptcp.services.sensors import sensor_set
from apps.wan.pairs.portal.models import SitePair
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import Device
from tests.support.demo import pair as pair
from tests.support.devices import desired_spec

pytestmark = pytest.mark.django_db


def test_gateway_s_sensor_understands_its_spec(pair: SitePair) -> None:
    spec = parse_sensor_spec(desired_spec("gw-a", "mptcp.sensor"))
    assert spec is not None
    assert (spec.interface, spec.sampling_ratio) == ("lan0", 0.01)


def test_repeating_keeps_what_people_changed(pair: SitePair) -> None:
    sensor_set(device=Device.objects.get(name="gw-a"), interface="wan-lte", sampling_ratio=0.5)
    seed_demo()
    assert desired_spec("gw-a", "mptcp.sensor")["sampling_ratio"] == 0.5


@pytest.mark.parametrize(
    ("interface", "ratio", "field"), [("nothing", 0.1, "interface"), ("lan0", 0, "sampling_ratio")]
)
def test_sensors_that_cannot_be_are_refused(pair: SitePair, interface: str, ratio: float, field: str) -> None:
    with pytest.raises(InvalidInputError) as refused:
        sensor_set(device=Device.objects.get(name="gw-a"), interface=interface, sampling_ratio=ratio)
    assert refused.value.field == field
