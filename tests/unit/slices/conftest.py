"""Fixtures of the tests of ``slices``."""

from tests.support.demo import pair as pair
from tests.unit.slices.network import box as box
from tests.unit.slices.network import clock as clock
from tests.unit.slices.network import network as network
