"""What the features of ``wan`` need of a device's kernel."""

from typing import Final

from nfvportal.plugins import KernelNeed

KERNEL_NEEDS: Final = {
    "wan.gateway": KernelNeed("An SD-WAN gateway", ["nexthops", "packet_sockets"]),
    "wan.host": KernelNeed("An SD-WAN host", ["mptcp"]),
    "wan.tunnels": KernelNeed("An encrypted tunnel", ["wireguard"], "uses wireguard-go, which is slower"),
    "wan.plain_tunnels": KernelNeed("An unencrypted tunnel", ["vxlan"]),
    "wan.internet": KernelNeed("Managed Internet access", ["nat"]),
    "wan.backhaul": KernelNeed("Internet access through the headquarters", ["nat"]),
    "wan.tcp_proxy": KernelNeed("The TCP proxy", ["mptcp", "tproxy"]),
    "wan.disjoint_paths": KernelNeed("The option “disjoint paths”", ["packet_log"]),
    "wan.qos": KernelNeed("QoS", ["nftables", "htb"]),
    "wan.fair_queues": KernelNeed("QoS", ["fq_codel"], "uses a short FIFO queue for each class"),
    "wan.internet_qos": KernelNeed("QoS for Internet traffic", ["ifb", "ingress_hook", "egress_hook"]),
    "wan.duplication": KernelNeed("Voice duplication", ["duplication"]),
}
