"""The error for an NF type that is not in the catalogue."""

from pathlib import Path

import pytest
import yaml

from nfvportal.common.errors import InvalidInputError
from tests.support.chains import chain_make
from tests.support.configuration import rejected

pytestmark = [pytest.mark.django_db, pytest.mark.usefixtures("catalogue")]
CASE = Path(__file__).parent / "formats/cases/chain-unknown-type.yml"


def test_a_mistyped_type_gets_a_suggestion_from_the_whole_catalogue():
    message = str(rejected(yaml.safe_load(CASE.read_text())))
    assert "did you mean monitor?" in message
    assert "install its Python package or program manifest on a chain server" in message


def test_without_a_similar_type_all_are_listed():
    with pytest.raises(InvalidInputError, match=r"firewall, .*, monitor, .*To add the type xyz, install"):
        chain_make(types=("firewall", "xyz"))
