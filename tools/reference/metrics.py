"""``metrics.md``: the Prometheus metrics, with the help text that ``/metrics`` serves."""

import ast
from collections.abc import Iterator, Sequence
from typing import Final, NoReturn
from unittest import mock

from django.core.exceptions import EmptyResultSet
from django.db.models.sql.compiler import SQLCompiler

from nfvportal.metrics import NetworkCollector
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

The package has example alerting rules in `nfvportal/health/prometheus_rules.yml`. Agents export no metrics."""
NETWORK: Final = "These come from the database at each scrape. Use them for dashboards and alerts."
PROCESS: Final = """\
These count the work of the one web process that serves the scrape. A production server has two, so values can jump between
scrapes. The standard `process_*` and `python_*` metrics of that process are exported too."""
WORKERS: Final = "These are incremented in worker processes, which are not scraped. They are absent or 0; do not alert on them."
HEADINGS: Final = ("Metric", "Type", "Labels", "Meaning")
# Modules whose counters only Celery tasks increment.
WORKER_MODULES: Final = ("apps/", "nfvportal/jobs/")


def page() -> Iterator[str]:
    """Yield the page's blocks."""
    in_web: list[Sequence[str]] = []
    in_workers: list[Sequence[str]] = []
    for path, module in modules_matching(r"from prometheus_client import"):
        (in_workers if path.startswith(WORKER_MODULES) else in_web).extend(_declared_rows(module))
    yield from ("# Metrics", INTRO)
    yield from ("## Network", NETWORK, table(HEADINGS, _network_rows()))
    yield from ("## Web process", PROCESS, table(HEADINGS, sorted(map(tuple, in_web))))
    yield from ("## Worker counters", WORKERS, table(HEADINGS, sorted(map(tuple, in_workers))))


def _row(name: str, kind: str, documentation: str, labels: Sequence[str] = ()) -> Sequence[str]:
    suffix = "_total" if kind == "counter" else ""
    return f"`{name}{suffix}`", kind, codes(labels), sentence(documentation)


def _network_rows() -> list[Sequence[str]]:
    """Return the metrics that the manifests declare, from a scrape in which every query finds nothing."""

    def no_rows(compiler: SQLCompiler, *_args: object, **_kwargs: object) -> NoReturn:
        compiler.pre_sql_setup()
        raise EmptyResultSet

    with mock.patch.object(SQLCompiler, "as_sql", no_rows):
        families = list(NetworkCollector().collect())
    return [_row(one.name, one.type, one.documentation, getattr(one, "_labelnames", ())) for one in families]


def _declared_rows(module: ast.Module) -> Iterator[Sequence[str]]:
    """Yield the metrics that a module creates when it is imported."""
    for statement in module.body:
        match getattr(statement, "value", None):
            case ast.Call(func=ast.Name(id="Counter" | "Gauge" | "Histogram" as kind), args=arguments):
                name, documentation, *labels = map(ast.literal_eval, arguments)
                yield _row(name, kind.lower(), documentation, *labels)
