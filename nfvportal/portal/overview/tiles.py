"""The apps' tiles on the overview, with their charts as SVG paths."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import isfinite
from statistics import median
from typing import Final

from nfvportal.plugins import AppManifest, Chart, Tile
from nfvportal.plugins.registry import registry
from nfvportal.portal.overview.contributions import contribution, expect

SIZE: Final = 100  # width and height of a chart's viewBox
HEADROOM: Final = 1.15
GAP_STEPS: Final = 3  # the line is interrupted where more than this many usual steps have no point
Point = tuple[float, float]


@dataclass(frozen=True, slots=True)
class Sparkline:
    """A chart whose vertical axis includes zero. ``line`` and ``area`` are empty while it has under two points."""

    title: str
    peak: str = ""
    line: str = ""
    area: str = ""


@dataclass(frozen=True, slots=True)
class AppTile:
    """An app's tile; ``tile`` is ``None`` if the app's function failed."""

    app: AppManifest
    tile: Tile | None = None
    chart: Sparkline | None = None

    @property
    def is_unused(self) -> bool:
        """Whether the app has nothing to show but that it is idle."""
        return self.tile is not None and self.tile.state == "idle" and not (self.tile.metrics or self.chart)

    @property
    def url(self) -> str:
        """The app's first page, if it has one."""
        return self.app.navigation[0].url if self.app.navigation else ""


def app_tiles() -> list[AppTile]:
    """Return a tile for each enabled app that declares one."""
    return [_app_tile(app) for app in registry().apps.values() if app.tile]


def _app_tile(app: AppManifest) -> AppTile:
    def read(result: object) -> AppTile:
        tile = expect(Tile, result)
        return AppTile(app, tile, sparkline(tile.chart) if tile.chart else None)

    return contribution(app.tile, read=read) or AppTile(app)


def sparkline(chart: Chart) -> Sparkline:
    """Scale a chart to its viewBox. Points that are not finite count as missing."""
    points = sorted({at_s: value for at_s, value in chart.points if isfinite(at_s + value)}.items())
    if len(points) < 2:
        return Sparkline(chart.title)
    values = [value for _, value in points]
    low, peak = min(0, *values), max(values)
    height = (max(peak, 0) - low) * HEADROOM or 1
    start_s, duration_s = points[0][0], points[-1][0] - points[0][0]
    scaled = [
        (SIZE * (at_s - start_s) / duration_s, SIZE * (1 - (value - low) / height)) for at_s, value in points
    ]
    line = area = ""
    for run in _runs(scaled):
        path = "M" + "L".join(f"{x:.1f} {y:.1f}" for x, y in run)
        line += f"{path}h0"  # so that a single point is drawn too
        area += f"{path}V{SIZE}H{run[0][0]:.1f}Z"
    number = f"{peak:,.0f}" if abs(peak) >= 100 else f"{peak:.3g}"
    return Sparkline(chart.title, f"{number} {chart.unit}".strip(), line, area)


def _runs(points: Sequence[Point]) -> list[list[Point]]:
    longest = GAP_STEPS * median(after[0] - before[0] for before, after in pairwise(points))
    runs = [[points[0]]]
    for before, after in pairwise(points):
        if after[0] - before[0] > longest:
            runs.append([])
        runs[-1].append(after)
    return runs
