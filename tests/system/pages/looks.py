"""Checks that a page fits and is accessible in each theme and width."""

from functools import cache
from pathlib import Path
from typing import Any

from playwright.sync_api import Page

from tests.support.waiting import wait_until

AXE = Path(__file__).parents[3] / "tools/javascript/node_modules/axe-core/axe.min.js"
LOOKS = [("light", 1400), ("dark", 1400), ("dark", 360), ("light", 360)]
FINDINGS = """async (isColourOnly) => {
  const isGrave = ({ impact }) => ["serious", "critical"].includes(impact);
  const options = { resultTypes: ["violations"], preload: false };
  if (isColourOnly) options.runOnly = ["color-contrast", "link-in-text-block"];
  const { violations } = await axe.run(document, options);
  return violations.flatMap(({ id, nodes }) =>
    nodes.filter(isGrave).map(({ target, failureSummary }) => `${id} at ${target}: ${failureSummary}`));
}"""


@cache
def _axe_source() -> str:
    assert AXE.exists(), "axe-core is not installed. Run make lint, which installs it."
    return AXE.read_text()


def axe_findings(page: Page, *, is_colour_only: bool = False) -> list[str]:
    """Return the serious and critical findings of axe-core in what the page shows now."""
    if page.evaluate("typeof axe") == "undefined":
        page.evaluate(f"() => {{ {_axe_source()} }}")  # the pages' policy allows no script element for it
    return page.evaluate(FINDINGS, is_colour_only)


def assert_fits(page: Page, path: str) -> None:
    """The page does not scroll sideways."""
    fits = "document.documentElement.scrollWidth <= document.documentElement.clientWidth"
    wait_until(lambda: page.evaluate(fits), f"{path} does not scroll sideways")


def assert_fits_and_reads(page: Page, path: str) -> None:
    """The page does not scroll sideways, and axe-core has no serious or critical finding."""
    assert_fits(page, path)
    assert axe_findings(page) == [], path


def look(scheme: str, width: int) -> dict[str, Any]:
    """Return the options of a page; without motion, because a colour that is still changing is neither theme's."""
    return {"color_scheme": scheme, "viewport": {"width": width, "height": 900}, "reduced_motion": "reduce"}


def assert_all_looks(page: Page, path: str) -> None:
    """The page fits and reads wide and narrow, light and dark, however it was loaded; the last look stays.

    A theme changes only colours, so the second theme of each width gets only the rules about colour.
    """
    before = page.viewport_size
    assert before is not None
    checked_widths = set()
    for scheme, width in LOOKS if before["width"] > 700 else reversed(LOOKS):
        page.set_viewport_size({"width": width, "height": before["height"]})
        page.emulate_media(color_scheme=scheme, reduced_motion="reduce")
        name = f"{path}, {scheme}, {width} px"
        assert_fits(page, name)
        assert axe_findings(page, is_colour_only=width in checked_widths) == [], name
        checked_widths.add(width)
