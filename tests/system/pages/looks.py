"""Checks that a page fits and is legible in each theme and width."""

from pathlib import Path
from typing import Any

from playwright.sync_api import Page

from tests.support.waiting import wait_until

CONTRAST = (Path(__file__).parent / "contrast.js").read_text()
LOOKS = [("light", 1400), ("dark", 1400), ("dark", 360), ("light", 360)]


def assert_fits_and_reads(page: Page, path: str) -> None:
    """The page does not scroll sideways and every text meets WCAG AA."""
    fits = "document.documentElement.scrollWidth <= document.documentElement.clientWidth"
    wait_until(lambda: page.evaluate(fits), f"{path} does not scroll sideways")
    assert page.evaluate(CONTRAST) == [], path


def look(scheme: str, width: int) -> dict[str, Any]:
    """Return the options of a page; without motion, because a colour that is still changing is neither theme's."""
    return {"color_scheme": scheme, "viewport": {"width": width, "height": 900}, "reduced_motion": "reduce"}


def assert_all_looks(page: Page, path: str) -> None:
    """The page fits and reads wide and narrow, light and dark, however it was loaded; the last look stays."""
    before = page.viewport_size
    assert before is not None
    for scheme, width in LOOKS if before["width"] > 700 else reversed(LOOKS):
        page.set_viewport_size({"width": width, "height": before["height"]})
        page.emulate_media(color_scheme=scheme)
        assert_fits_and_reads(page, f"{path}, {scheme}, {width} px")
