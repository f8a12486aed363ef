"""``metrics.md``: the Prometheus metrics, with the help text that ``/metrics`` serves."""

import ast
from collections.abc import Iterator, Sequence
from typing import Final, NoReturn
from unittest import mock

from django.core.exceptions import EmptyResultSet
from django.db.models.sql.compiler import SQLCompiler

from nfvportal.portal.runtime.health.metrics import network_families
from tools.reference.markdown import codes, sentence, table
from tools.reference.sources import modules_matching

INTRO: Final = """\
Scrape the portal with Prometheus, and look up a metric. `/metrics` needs the [API token](../users.md#create-an-api-token) of a
viewer without site restrictions.

```yaml
scrape_configs:
  - job_name: nfvportal
    scheme: https
    authorization: {credentials_file: /etc/prometheus/nfvportal.token}
    static_configs: [{targets: ["portal.example.net"]}]
```

The package has example alerting rules in `nfvportal/portal/runtime/health/prometheus_rules.yml`. Agents export no metrics."""
NETWORK: Final = "These come from the database at each scrape. Use them for dashboards and alerts."
PROCESS: Final = """\
These are totals of all web and worker processes on [all servers](../servers.md), so every server returns the same values. Do not sum
them over targets. Each process reports every 5 s. The totals are kept in Valkey: they survive restarts of the portal, and are absent
while Valkey is unreachable.

The standard `process_*` and `python_*` metrics are totals too, except that `process_start_time_seconds` and `process_open_fds` are
the highest value of any process, and `process_max_fds` the lowest."""
HEADINGS: Final = ("Metric", "Type", "Labels", "Meaning")


def page() -> Iterator[str]:
    """Yield the page's blocks."""
    modules = modules_matching(r"from prometheus_client import")
    declared = sorted(tuple(row) for _, module in modules for row in _declared_rows(module))
    yield from ("# Metrics", INTRO)
    yield from ("## Network", NETWORK, table(HEADINGS, _network_rows()))
    yield from ("## Portal", PROCESS, table(HEADINGS, declared))


def _row(name: str, kind: str, documentation: str, labels: Sequence[str] = ()) -> Sequence[str]:
    suffix = "_total" if kind == "counter" else ""
    return f"`{name}{suffix}`", kind, codes(labels), sentence(documentation)


def _network_rows() -> list[Sequence[str]]:
    """Return the metrics that the manifests declare, from a scrape in which every query finds nothing."""

    def no_rows(compiler: SQLCompiler, *_args: object, **_kwargs: object) -> NoReturn:
        compiler.pre_sql_setup()
        raise EmptyResultSet

    with mock.patch.object(SQLCompiler, "as_sql", no_rows):
        families = list(network_families())
    return [_row(one.name, one.type, one.documentation, getattr(one, "_labelnames", ())) for one in families]


def _declared_rows(module: ast.Module) -> Iterator[Sequence[str]]:
    """Yield the metrics that a module creates when it is imported."""
    for statement in module.body:
        match getattr(statement, "value", None):
            case ast.Call(func=ast.Name(id="Counter" | "Gauge" | "Histogram" as kind), args=arguments):
                name, documentation, *labels = map(ast.literal_eval, arguments)
                yield _row(name, kind.lower(), documentation, *labels)
