"""A worker writes the nightly backup, and the overview shows it."""

from tests.support.waiting import wait_until

SEND = "from nfvportal.celery import app; app.send_task('health.back_up', queue='jobs')"


def test_the_overview_shows_the_backup_that_a_worker_wrote(portal):
    portal.manage("shell", "-c", SEND)
    attempts = wait_until(lambda: portal.ask("SELECT error FROM servers_backup"), "the backup")
    assert set(attempts) == {("",)}
    path = f"{portal.paths.state}/backups/nightly-"
    portal.operator.wait(lambda: path in portal.operator.page("/"), "the cached overview names the file")
    row = portal.operator.page("/").partition(path)[2].partition("</li>")[0]
    assert ">ok<" in row
