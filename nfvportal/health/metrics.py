"""The metrics that the manifests declare, collected at each scrape of ``/metrics``."""

from collections.abc import Iterator
from pkgutil import resolve_name

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from nfvportal.plugins.registry import registry


class NetworkCollector(Collector):
    """Asks the database, so that every web process says the same."""

    def collect(self) -> Iterator[Metric]:
        """Return all metrics of the core and the enabled apps."""
        for source in registry().metrics:
            yield from resolve_name(source)()
