"""The documented parameters are the ones that the implementations accept."""

import pytest

from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.nfs.foreign import FOREIGN
from apps.chains.engine.nfs.parameters import PARAMETERS
from apps.chains.engine.nfs.registry import MAKERS
from nfvportal.common.errors import InvalidInputError


def accepted_keys(implementation: str, params: dict) -> set[str]:
    with pytest.raises(InvalidInputError, match="bogus") as caught:
        {**MAKERS, **FOREIGN}[implementation](params)
    return set(caught.value.limit.rpartition(": ")[2].split(", "))


@pytest.mark.parametrize(
    "implementation", sorted({type_.implementation for type_ in CATALOGUE.values()} - {""})
)
def test_every_parameter_is_documented(implementation: str) -> None:
    names = {parameter.name for parameter in PARAMETERS[implementation]}
    accepted = accepted_keys(implementation, {"bogus": 1})
    for key in {name.partition("[]")[0] for name in names if "[]" in name}:
        required = {"vip": "192.0.2.1"} if key == "backends" else {}
        accepted |= {
            f"{key}[].{name}" for name in accepted_keys(implementation, {**required, key: [{"bogus": 1}]})
        }
    assert names == accepted
