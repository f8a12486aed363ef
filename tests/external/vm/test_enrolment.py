"""The enrolment command on a machine that has nothing but Debian's base system."""

from tests.external.vm.branch import new_branch
from tests.external.vm.images import Image


def test_one_command_makes_a_working_gateway(image: Image):
    with new_branch(image, packages=()) as branch:
        branch.enrol()
        states = branch.gateway.attempt(
            "systemctl is-enabled nfvportal-agent bird keepalived strongswan"
        ).stdout
        assert states.split() == ["enabled", "disabled", "disabled", "disabled"]
        assert branch.gateway.run("systemctl --failed --no-legend") == ""
