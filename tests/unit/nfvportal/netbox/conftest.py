import pytest

from tests.unit.nfvportal.netbox.mock import NetBox


@pytest.fixture
def netbox():
    with NetBox() as mock:
        yield mock
