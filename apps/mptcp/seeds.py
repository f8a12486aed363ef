"""The demo's sensors: the branch's gateway looks at 1 % of what its hosts send and get. Safe to repeat."""

from apps.mptcp.models import Sensor
from apps.mptcp.services.sensors import sensor_ensure, sensor_set
from apps.mptcp.specs import SENSOR_ROLE
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.seeds import seed_once

# TABLE: device, interface, share of the packets. All subflows of the branch's hosts pass this interface.
SENSORS: tuple[tuple[str, str, float], ...] = (("gw-a", "lan0", 0.01),)
# At 1 %, the slower subflows of the idle demo would not be seen for minutes.
DEMO_SAMPLING_RATIO = 0.1


def seed_demo() -> None:
    """Enable each sensor once."""
    for name, interface, sampling_ratio in SENSORS:
        device = Device.objects.filter(name=name, roles__contains=[SENSOR_ROLE]).first()
        if (
            device is not None
            and device.interfaces.filter(name=interface).exists()
            and seed_once(f"mptcp.sensor:{name}")
        ):
            sensor_ensure(device=device, interface=interface, sampling_ratio=sampling_ratio)


def demo_setup() -> bool:
    """Sample more packets, unless a user has changed the sensor."""
    for name, interface, sampling_ratio in SENSORS:
        unchanged = Sensor.objects.filter(
            device__name=name, interface=interface, sampling_ratio=sampling_ratio
        )
        if sensor := unchanged.filter(device__interfaces__name=interface).first():
            sensor_set(device=sensor.device, interface=interface, sampling_ratio=DEMO_SAMPLING_RATIO)
    return True
