"""The commands of cluster."""

from nfvportal.environment.commands import Command

COMMANDS = {
    "gameday": Command("Run game days (fault-injection scenarios) on the lab's cluster."),
}
