"""A worker writes the nightly backup, and the overview shows it."""

from playwright.sync_api import expect

from tests.support.waiting import wait_until

SEND = "from nfvportal.celery import app; app.send_task('health.back_up', queue='jobs')"


def test_the_overview_shows_the_backup_that_a_worker_wrote(portal, admin_page):
    portal.manage("shell", "-c", SEND)
    attempts = wait_until(lambda: portal.ask("SELECT error FROM servers_backup"), "the backup")
    assert set(attempts) == {("",)}
    row = admin_page.locator('[data-part="backups"]')

    def is_shown():
        admin_page.goto(portal.url)  # the overview is cached for some seconds
        return f"{portal.paths.state}/backups/nightly-" in row.text_content()

    wait_until(is_shown, "the overview names the file", is_costly=True)
    expect(row.locator(".state")).to_have_text("ok")
