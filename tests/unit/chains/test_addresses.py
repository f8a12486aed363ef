"""The portal lists the addresses of active chains in the classifier's spec."""

from ipaddress import ip_address

import pytest

from apps.chains.engine.plane.return_path import return_number
from apps.chains.formats.device_spec import parse_classifier_spec
from apps.chains.mapping import definition_of
from apps.chains.services.chains import chain_update
from tests.support.chains import deployed, runnable
from tests.support.devices import desired_spec

pytestmark = [pytest.mark.django_db, pytest.mark.usefixtures("fabric")]


def addresses() -> list[tuple[int, str, int]]:
    spec = parse_classifier_spec(desired_spec("dc-classifier", "chains.classifier"))
    return [(one.path, str(ip_address(one.address)), len(one.backends)) for one in spec.addresses]


@pytest.mark.slow
def test_each_address_is_listed_with_the_path_that_translates_it() -> None:
    chain = deployed(runnable(types=("load_balancer", "nat"))).chain
    path = chain.path or 0
    assert addresses() == [(path, "10.9.0.1", 2), (return_number(path), "203.0.113.5", 0)]
    definition = {**definition_of(chain), "is_one_way": True}
    deployed(chain_update(name=chain.name, definition=definition, actor=None))
    assert addresses() == [(path, "10.9.0.1", 2)]


def test_other_chains_have_none() -> None:
    deployed(runnable(types=("monitor", "firewall")))
    assert addresses() == []
