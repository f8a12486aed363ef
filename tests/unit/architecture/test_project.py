"""Facts about the project that would rot in silence."""

import ast
import os
import re
import subprocess
import sys

import pytest
from django.core.management import call_command
from django.db import connection
from django.db.migrations.executor import MigrationExecutor

from nfvportal.agent.roles import ROLES
from nfvportal.plugins.registry import registry
from nfvportal.portal.inventory.desired import SPECS, spec_function, spec_summary
from nfvportal.portal.jobs.kinds import JOB_KINDS
from tests import CHECKOUT
from tests.support.template import migration_files


def _task_names() -> set[str]:
    from nfvportal.celery import app

    app.loader.import_default_modules()
    return set(app.tasks)


def test_tables_name_tasks_that_exist() -> None:
    named = {name for names in registry().reactions.values() for name in names}
    named |= {role.samples_task for role in SPECS.values() if role.samples_task}
    named |= {row.task for row in registry().schedule}
    assert named <= _task_names()


def test_every_role_of_an_agent_has_its_function_of_the_database_and_words() -> None:
    assert SPECS.keys() == ROLES.keys()
    assert all(callable(spec_function(role)) for role in SPECS)
    assert all(spec_summary(role, None, None).text for role in SPECS)


@pytest.mark.parametrize("kind", sorted(JOB_KINDS))
def test_job_kinds_name_functions_that_exist(kind: str) -> None:
    from nfvportal.portal.jobs.runner import _function

    assert callable(_function(kind))


@pytest.mark.django_db
def test_models_and_migrations_agree() -> None:
    call_command("makemigrations", check=True, dry_run=True, verbosity=0)
    executor = MigrationExecutor(connection)
    assert executor.migration_plan(executor.loader.graph.leaf_nodes()) == []


@pytest.mark.slow
def test_saves_name_the_fields_that_they_change() -> None:
    """A whole row written back undoes what others changed since it was read: once, a rotated token came to life.

    Who locked the row before reading it may say ``force_update``.
    """
    whole = [
        f"{path.relative_to(CHECKOUT)}:{node.lineno}"
        for top in ("nfvportal", "apps")
        for path in (CHECKOUT / top).rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr == "save"
        if not node.args and not node.keywords
    ]
    assert whole == []


@pytest.mark.slow
def test_production_profile_passes_the_deployment_check() -> None:
    environment = {
        **os.environ,
        "NFV_PROFILE": "production",
        "SECRET_KEY": "k" * 25 + "0123456789abcdefghijklmnopqrstuvwxyz",
        "FIELD_KEYS": "MDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDA=",
        "ALLOWED_HOSTS": "portal.example",
    }
    done = subprocess.run(
        [sys.executable, "manage.py", "check", "--deploy", "--fail-level", "WARNING"],
        cwd=CHECKOUT,
        env=environment,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.slow
def test_production_profile_refuses_to_start_without_secrets() -> None:
    environment = {
        name: value for name, value in os.environ.items() if name not in {"SECRET_KEY", "FIELD_KEYS"}
    }
    environment |= {"NFV_PROFILE": "production", "NFV_STATE_DIR": "/nonexistent-state"}
    done = subprocess.run(
        [sys.executable, "-c", "import nfvportal.asgi"],
        cwd=CHECKOUT,
        env=environment,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode != 0
    assert "SECRET_KEY" in done.stderr


def test_locks_carry_hashes_and_no_host() -> None:
    locks = [*CHECKOUT.glob("requirements/*.txt"), CHECKOUT / "package-lock.json"]
    assert len(locks) >= 3
    for lock in locks:
        assert "://" not in "".join(line for line in lock.read_text().splitlines() if '"url"' not in line), (
            f"{lock.name} names a host"
        )
    assert all("--hash=sha256:" in lock.read_text() for lock in CHECKOUT.glob("requirements/*.txt"))


def test_migrations_import_nothing_of_ours_but_their_helpers_and_the_classes_of_columns():
    sources = "".join(path.read_text() for path in migration_files())
    imported = set(re.findall(r"^\s*(?:from|import) ((?:nfvportal|apps)\.[\w.]+)", sources, re.MULTILINE))
    assert {name for name in imported if ".migrations._" not in name} == {"nfvportal.portal.accounts.fields"}
