"""``nfvportal config``, the examples and the JSON Schema."""

import io
import json
import re
from pkgutil import resolve_name

import pytest
from django.core.management import CommandError, call_command
from django.db import transaction
from jsonschema import Draft202012Validator

from nfvportal.common.inputs.documents import read_document
from nfvportal.plugins.registry import registry
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.notices.models import Recipient
from tests import CHECKOUT
from tests.unit.nfvportal.config.documents import EXAMPLES, MAIL, NETWORK

pytestmark = pytest.mark.django_db


def config(*arguments):
    out = io.StringIO()
    call_command("config", *map(str, arguments), stdout=out, stderr=io.StringIO())
    return out.getvalue()


@pytest.mark.slow
def test_examples_export_and_apply_to_an_empty_portal_identically(tmp_path, monkeypatch):
    for name in registry().seeds:
        resolve_name(name)()
    monkeypatch.setenv("NOC_MAIL", MAIL)
    with transaction.atomic():
        config("apply", EXAMPLES)
        assert "No changes" in config("apply", EXAMPLES)
        first = config("export")
        config("export", "-o", tmp_path / "all.json")
        transaction.set_rollback(True)
    assert not Site.objects.exists()
    (tmp_path / "all.yaml").write_text(first)
    monkeypatch.setenv("SECRET_RECIPIENTS__NOC__ADDRESS", MAIL)
    config("apply", tmp_path / "all.yaml", "--prune")
    assert config("export") == first
    assert "No changes" in config("apply", tmp_path / "all.json", "--prune")

    schema = json.loads(config("schema"))
    Draft202012Validator.check_schema(schema)
    validator = Draft202012Validator(schema)
    for text in (first, *(path.read_text() for path in EXAMPLES.glob("*.yml"))):
        validator.validate(read_document(text).value)
    for wrong in ({"sites": [{"name": "a", "titel": ""}]}, {"recipients": [{"name": "a", "address": MAIL}]}):
        assert not validator.is_valid(wrong)


def test_manual_lists_every_section_and_its_first_example_applies(tmp_path):
    manual = (CHECKOUT / "docs" / "configuration.md").read_text()
    reference = (CHECKOUT / "docs" / "reference" / "configuration.md").read_text()
    assert [name for name in registry().config_sections if f"`{name}`" not in reference] == []
    (tmp_path / "a.yml").write_text(re.findall(r"(?s)```yaml\n(.*?)```", manual)[0])
    assert "Applied: 3 created" in config("apply", tmp_path)


def test_diff_shows_changes_and_its_exit_status_reports_them(tmp_path, monkeypatch):
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(NETWORK.encode("utf-16"))))
    assert json.loads(config("apply", "-", "--json"))["created"] == 7
    path = tmp_path / "net.yml"
    path.write_text(NETWORK)
    assert config("diff", path, "--exit-code") == "No changes: 7 unchanged.\n"
    path.write_text("sites: [{name: hq, title: Main}, {name: porto}, {name: new, title: New}]\nlinks: []")
    assert config("diff", path, "--prune").splitlines()[:-1] == [
        "+ sites new",
        "    name: new",
        "    title: New",
        "~ sites hq",
        "    title: Headquarters -> Main",
        "- links fibre",
    ]
    with pytest.raises(SystemExit) as caught:
        config("diff", path, "--exit-code")
    assert caught.value.code == 3


def test_directory_is_read_recursively_with_secret_files_next_to_their_document(tmp_path):
    Recipient.objects.create(name="noc", address=MAIL)
    for name, text in {
        "a/sites.YAML": "sites: [{name: a}]",
        "a/noc.yml": "recipients: [{name: noc, address: {file: noc.txt}}]",
        "a/noc.txt": f"{MAIL}\n",
        "b.json": '{"$schema": "config.schema.json", "sites": [{"name": "b"}]}',
        "empty.yml": "",
        "config.schema.json": '{"type": "object"}',
        ".github/ci.yml": "on: push",
    }.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    assert "2 created, 0 updated, 0 deleted, 1 unchanged" in config("apply", tmp_path, tmp_path / "b.json")


def test_errors_name_their_cause(tmp_path):
    for arguments, message in (
        (("apply", tmp_path), "has no file that ends in"),
        (("diff", tmp_path / "missing.yml"), "missing.yml: cannot be read"),
        (("export", "--section", "site"), "did you mean sites"),
        (("export", "-o", tmp_path), "cannot be written"),
    ):
        with pytest.raises(CommandError, match=message):
            config(*arguments)
