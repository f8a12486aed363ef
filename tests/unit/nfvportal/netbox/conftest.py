import pytest

from tests.nfvportal.netbox.mock import NetBox


@pytest.fixture
def netbox():
    with NetBox() as mock:
        yield mock
