"""A slice's objectives against its measurements, as tiles with a chart."""

from collections.abc import Sequence
from typing import Any

from apps.slices.engine.measurement import Json, Reading
from nfvportal.common.inputs.values import format_rate
from nfvportal.plugins.overview import Chart, Metric, State, Tile


def rate_text(rate_bps: float | None) -> str:
    """Return a rate with three significant digits."""
    return "–" if rate_bps is None else format_rate(int(float(f"{rate_bps:.3g}")))


def latency_text(latency_ms: float | None) -> str:
    """Return a latency with its unit."""
    return "–" if latency_ms is None else f"{round(latency_ms, 1):g} ms"


def percent_text(ratio: float | None) -> str:
    """Return a ratio in percent."""
    return "–" if ratio is None else f"{round(100 * ratio, 3):g} %"


def objective_tiles(request: Json, reading: Reading, history: Sequence[Sequence[Any]]) -> dict[str, Tile]:
    """Return a tile for each objective, by its name."""

    def chart(title: str, unit: str, column: int, scale: float) -> Chart:
        return Chart(
            title, unit, [(row[0], row[column] * scale) for row in history if row[column] is not None]
        )

    def badge(name: str, objective: float | None, measured: float | None) -> tuple[State, str]:
        if name in reading.misses:
            return "degraded", "missed"
        if objective is None:
            return "idle", "no objective"
        if measured is None:
            return "unknown", "no data"
        return ("idle", "at its rate limit") if round(measured, 9) > objective else ("up", "met")

    rates = {"Guaranteed": request["guaranteed_bps"], "Granted now": reading.granted_bps}
    rates |= {"Sent": reading.rate_bps, "Returned": reading.reverse_rate_bps}
    return {
        "bandwidth": Tile(
            *badge("bandwidth", request["guaranteed_bps"], reading.granted_bps),
            [Metric(label, rate_text(value)) for label, value in rates.items()],
            chart("Sent", "Mbit/s", 1, 1e-6),
        ),
        "latency": Tile(
            *badge("latency", request["latency_ms"], reading.latency_ms),
            [
                Metric("Objective", latency_text(request["latency_ms"])),
                Metric("Measured", latency_text(reading.latency_ms)),
            ],
            chart(f"Round trip, p{request['latency_percentile']}", "ms", 2, 1),
        ),
        "loss": Tile(
            *badge("loss", request["loss_ratio"], reading.loss_ratio),
            [
                Metric("Objective", percent_text(request["loss_ratio"])),
                Metric("Measured", percent_text(reading.loss_ratio)),
                *(
                    [Metric("Dropped by functions", percent_text(reading.drop_ratio))]
                    if reading.drop_ratio
                    else []
                ),
            ],
            chart("Round trip", "%", 3, 100),
        ),
    }
