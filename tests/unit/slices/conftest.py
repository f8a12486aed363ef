"""Fixtures of the tests of ``slices``."""

from tests.slices.network import box as box
from tests.slices.network import clock as clock
from tests.slices.network import network as network
from tests.support.demo import pair as pair
