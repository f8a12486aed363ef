"""The chains' BPF programs, tc filters and packet rings on the release's own kernel."""

from tests.external.vm.machine import Machine
from tests.external.vm.releases import also_on_arm


@also_on_arm
def test_flows_and_udp_are_offloaded(machine: Machine) -> None:
    machine.pytest(
        "tests/device/nfvportal/agent/test_bpf_ingress.py", "tests/device/chains/agent/test_kernel_flows.py"
    )


@also_on_arm
def test_packets_are_mirrored_and_merged(machine: Machine) -> None:
    machine.pytest("tests/device/chains/agent/test_kernel_rows.py")
