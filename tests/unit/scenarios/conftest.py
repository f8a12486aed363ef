import pytest

from tests.scripted.bed import scripted_bed


@pytest.fixture
def bed(transactional_db, tmp_path):
    with scripted_bed(tmp_path) as bed:
        yield bed


@pytest.fixture
def operator(bed):
    return bed.operator
