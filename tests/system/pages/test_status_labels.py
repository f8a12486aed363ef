"""The times of an alarm, and the label of a link whose data is stale."""

from playwright.sync_api import Page

CALL = "async ([file, name, value]) => (await import(`/static/js/${file}.js`))[name](value)"


def test_an_alarm_never_begins_after_its_last_occurrence(module_page: Page) -> None:
    def times(**fields: object) -> str:
        alarm = {"opened_at_s": 600, "began_at_s": 60, "count": 3, "history": [], **fields}
        return module_page.evaluate(CALL, ["alarms", "timesOf", alarm])

    began, opened, later = (module_page.evaluate(CALL, ["format", "moment", at_s]) for at_s in (60, 600, 900))
    assert times(count=1) == f"Since {began}"
    assert times() == f"Since {began} · 2 earlier occurrences too short for an alarm"
    assert times(count=2, history=[{"action": "closed"}]) == f"Since {began} · 1 earlier occurrence"
    assert times(began_at_s=900) == f"Since {opened} · 3 occurrences, last at {later}"


def test_an_unknown_link_stays_unknown_when_stale(module_page: Page) -> None:
    labels = [module_page.evaluate(CALL, ["wan/words", "staleLinkLabel", each]) for each in ("up", "unknown")]
    assert labels == ["was up", "unknown"]
