"""The metrics that the manifests declare, collected at each scrape of ``/metrics``."""

from collections.abc import Callable, Iterable, Iterator
from copy import copy
from functools import cache
from pkgutil import resolve_name

from prometheus_client import generate_latest
from prometheus_client.core import Metric
from prometheus_client.registry import Collector
from prometheus_client.utils import floatToGoString

from nfvportal.plugins.registry import registry

_number_text: Callable[[float], str] = floatToGoString


class _Family(Collector):
    def __init__(self, family: Metric) -> None:
        self._family = family

    def collect(self) -> Iterable[Metric]:
        return [self._family]


def network_families() -> Iterator[Metric]:
    """Yield the metrics of the core and the enabled apps. They come from the database, so all servers agree."""
    for source in registry().metrics:
        yield from resolve_name(source)()


def network_metrics() -> Iterator[bytes]:
    """Yield the same as text.

    The library checks and escapes the labels of each sample, which takes a second for 2,000 branches. The gauges of one
    object share their labels, so these are written once.
    """
    labels_text = cache(_labels_text)
    for family in network_families():
        if family.type != "gauge" or any(
            each.name != family.name or each.timestamp is not None for each in family.samples
        ):
            yield generate_latest(_Family(family))
            continue
        header = copy(family)
        header.samples = []
        yield (text := generate_latest(_Family(header)))
        name = text.split()[2].decode()  # as the library has escaped it
        yield "".join(
            f"{name}{labels_text(*each.labels.items())} {_number_text(each.value)}\n"
            for each in family.samples
        ).encode()


def _labels_text(*labels: tuple[str, str]) -> str:
    escaped = (
        (name, value.replace("\\", r"\\").replace("\n", r"\n").replace('"', r"\""))
        for name, value in sorted(labels)
    )
    return "{" + ",".join(f'{name}="{value}"' for name, value in escaped) + "}" if labels else ""
