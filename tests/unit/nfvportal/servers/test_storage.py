"""Stored files read back exactly, from whichever storage has them."""

import io
import random

import pytest
from django.core.exceptions import ImproperlyConfigured
from django.core.files.base import ContentFile, File
from django.core.files.storage import default_storage, storages

from nfvportal.environment.paths import Paths
from nfvportal.portal.runtime.servers.models import Server
from nfvportal.portal.runtime.servers.storage import database
from nfvportal.portal.runtime.servers.storage.backends import LocalStorage
from nfvportal.portal.runtime.servers.storage.database import DatabaseStorage
from nfvportal.portal.runtime.servers.storage.models import FileChunk
from nfvportal.portal.runtime.servers.storage.options import storage_entry
from nfvportal.server.errors import SuperviseError
from nfvportal.server.prepare import storage_check

pytestmark = pytest.mark.django_db


@pytest.fixture(autouse=True)
def _small_chunks(monkeypatch, settings, tmp_path):
    monkeypatch.setattr(database, "CHUNK_BYTES", 5000)
    settings.PATHS = Paths(tmp_path, tmp_path)


@pytest.mark.parametrize("size", [0, 1, 4999, 5000, 5001, 23_456])
def test_a_file_in_the_database_reads_like_one_in_memory(size):
    rng = random.Random(size)
    content = rng.randbytes(size)
    storage, oracle = DatabaseStorage(), io.BytesIO(content)
    assert storage.save("d/f", ContentFile(content)) == "d/f"
    assert (storage.size("d/f"), FileChunk.objects.count()) == (size, -(-size // 5000))
    with storage.open("d/f") as file:
        assert file.read() == content
        for _ in range(30):
            position, count = rng.randint(0, size + 10), rng.randint(0, 12_000)
            assert (file.seek(position), file.read(count)) == (oracle.seek(position), oracle.read(count))
    assert (storage.listdir(""), storage.listdir("d")) == ((["d"], []), ([], ["f"]))
    storage.delete("d/f")
    assert not FileChunk.objects.exists()
    with pytest.raises(FileNotFoundError):
        storage.open("d/f")


def test_a_failed_write_leaves_nothing():
    class Breaks(io.BytesIO):
        def read(self, size=-1):
            if self.tell():
                raise OSError("unreadable")
            return super().read(size)

    with pytest.raises(OSError, match="unreadable"):
        DatabaseStorage().save("f", File(Breaks(bytes(20_000))))
    assert not DatabaseStorage().exists("f")
    assert not FileChunk.objects.exists()


def test_a_file_deleted_while_it_is_read_is_not_taken_for_a_short_one():
    storage = DatabaseStorage()
    storage.save("f", ContentFile(bytes(50_000)))
    with storage.open("f") as file:
        storage.delete("f")
        with pytest.raises(FileNotFoundError):
            file.read()


def test_files_go_to_the_database_once_there_is_a_second_server():
    Server.objects.create(host_name="a")
    default_storage.save("d/early", ContentFile(b"1"))
    Server.objects.create(host_name="b")
    default_storage.save("d/late", ContentFile(b"2"))
    assert (LocalStorage().listdir("d")[1], DatabaseStorage().listdir("d")[1]) == (["early"], ["late"])
    for name, content in {"d/early": b"1", "d/late": b"2"}.items():
        with default_storage.open(name) as file:
            assert file.read() == content
        default_storage.delete(name)
    assert default_storage.listdir("d") == ([], [])


def test_s3_is_configured_by_two_settings():
    options = '{"bucket_name": "files", "access_key": "a", "secret_key": "b"}'
    storage = storages.create_storage(storage_entry("s3", options))
    assert storage.bucket_name == "files"
    assert storage.max_memory_size > 0, "0 keeps a whole capture in memory"


@pytest.mark.parametrize(
    ("name", "options", "message"),
    [("disk", "", "auto, local, database, s3"), ("s3", "", "bucket_name"), ("local", "{", "not valid JSON"),
     ("local", "[]", "JSON object")],
)  # fmt: skip
def test_invalid_settings_are_named(name, options, message):
    with pytest.raises(ImproperlyConfigured, match=message):
        storage_entry(name, options)


@pytest.mark.parametrize(("name", "options"), [("no.such.Storage", ""), ("local", '{"colour": 1}')])
def test_a_storage_that_cannot_be_created_stops_the_start(settings, name, options):
    settings.STORAGES = {**settings.STORAGES, "default": storage_entry(name, options)}
    with pytest.raises(SuperviseError, match="FILE_STORAGE"):
        storage_check()
