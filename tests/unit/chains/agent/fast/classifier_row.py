"""A row of the classifier's table."""

from apps.chains.engine.hybrid import Nf, Series
from tests.support.server_bench import ONE

ROW = Series(tuple(Nf(index, ONE) for index in range(4)))
