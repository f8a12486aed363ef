"""The commands of chains."""

from nfvportal.environment.commands import Command

COMMANDS = {
    "chain": Command(
        "Plan, verify, export or place the chains in YAML files.", "apps.chains.management.chain_command:main"
    ),
    "nf": Command("Create, check and list network function types.", "apps.chains.management.nf_command:main"),
    "reassemble": Command(
        "Rewrite each Multipath TCP connection in a capture as one plain TCP connection.",
        "apps.chains.formats.reassemble_command:main",
    ),
}
