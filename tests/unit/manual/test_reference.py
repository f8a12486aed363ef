"""The reference pages agree with the code, and their examples work."""

import asyncio
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from apps.chains.formats.chain_file import chain_file_read
from nfvportal.plugins.registry import registry
from nfvportal.portal.inventory.tables.csv_exchange import columns_of
from tests import CHECKOUT
from tests.support.people import token_make
from tests.support.waiting import PATIENCE_S
from tests.support.web import in_database, user_make, web_serve
from tools.reference import settings as settings_page
from tools.reference.markdown import UndocumentedError

REFERENCE = CHECKOUT / "docs" / "reference"


def examples(page: str, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", (REFERENCE / page).read_text(), re.DOTALL | re.MULTILINE)


@pytest.mark.slow
def test_generated_pages_are_current() -> None:
    done = subprocess.run(
        [sys.executable, "-m", "tools.reference", "--check"],
        cwd=CHECKOUT,
        env={**os.environ, "NFV_APPS": "wan", "PORT": "1"},  # must have no effect on the pages
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, f"{done.stderr}\nRun `make docs` and commit the result."


@pytest.mark.parametrize(
    "source", ['setting("NEW_ONE")', 'flag("NEW_ONE", default=False)', 'os.environ.get("NEW_ONE")']
)
def test_a_setting_without_a_description_is_reported(source, tmp_path, monkeypatch) -> None:
    (tmp_path / "nfvportal").mkdir()
    (tmp_path / "nfvportal" / "feature.py").write_text(source)
    monkeypatch.setattr("tools.reference.sources.ROOT", tmp_path)
    with pytest.raises(UndocumentedError, match="NEW_ONE"):
        list(settings_page.page())


def test_the_chain_file_example_is_valid() -> None:
    (text,) = [example for example in examples("file-formats.md", "yaml") if "nfs:" in example]
    assert chain_file_read(text).definition["name"] == "web"


@pytest.mark.parametrize("table", registry().csv_tables)
def test_every_csv_column_is_listed(table: str) -> None:
    row = re.search(rf"^\| `{table}` \|.*", (REFERENCE / "file-formats.md").read_text(), re.MULTILINE)
    assert row
    linked = "".join((REFERENCE / name).read_text() for name in re.findall(r"\((\S+\.md)\)", row[0]))
    assert set(columns_of(table)) <= set(re.findall(r"`(\w+)`", row[0] + linked))


async def output_of(command: list[str], environment: dict[str, str]) -> tuple[str, str]:
    process = await asyncio.create_subprocess_exec(
        *command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )
    try:
        async with asyncio.timeout(PATIENCE_S):
            out, errors = await process.communicate()
    finally:
        if process.returncode is None:
            process.kill()
    assert process.returncode == 0, errors.decode()
    return out.decode(), errors.decode()


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("curl"), reason="needs curl")
@pytest.mark.django_db(transaction=True)
async def test_rest_examples_return_the_statuses_in_their_comments(tmp_path: Path) -> None:
    placeholders, *commands = examples("rest.md", "sh")
    assert "export PORTAL=" in placeholders
    script = "".join(commands)
    (program,) = examples("rest.md", "python")
    (tmp_path / ".curlrc").write_text("verbose\n")
    token = await in_database(lambda: token_make(user_make("admin", "admin"), can_write=True))
    async with web_serve(tmp_path) as web:
        environment = {
            "PATH": os.environ["PATH"],
            "CURL_HOME": str(tmp_path),
            "PORTAL": web.url.replace("ws", "http", 1),
            "TOKEN": token,
        }
        _, trace = await output_of(["sh", "-ec", script], environment)
        frames, _ = await output_of([sys.executable, "-c", program], environment)
    expected = re.findall(r"^# (\d{3})\b", script, re.MULTILINE)
    assert len(expected) == script.count("curl -s")
    assert re.findall(r"< HTTP/1.1 (\d{3})", trace) == expected
    assert frames.startswith("snapshot alarms")
