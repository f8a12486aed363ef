"""The commands of mptcp."""

from nfvportal.environment.commands import Command

COMMANDS = {
    "associate": Command(
        "Associate the Multipath TCP subflows in capture files with their connections.",
        "apps.mptcp.formats.command_line:main",
    ),
}
