"""Starts a walk. ``make test-walk`` runs this module: it lets every pair of features meet, walks at random, and
saves and reduces a failure.
"""

import argparse
import contextlib
import itertools
import json
import resource
import socket
import sys

from nfvportal.datapath.linux.netfilter import NETLINK_NETFILTER
from tests import CHECKOUT
from tests.bed.agents import new_bed
from tests.bed.partner import ADDRESS, NETWORK, partner_firewall
from tests.support.systemd import running_systemd
from tests.system.walk.document import SERVED, file_between
from tests.system.walk.machines import cable, socket_at
from tests.system.walk.pairwise import configurations, steps_through
from tests.system.walk.portal import Portal
from tests.system.walk.state import (
    BACKUP,
    FIRST,
    SITES,
    STANDBY,
)
from tests.system.walk.steps import random_steps, reduced
from tests.system.walk.traffic import Traffic
from tests.system.walk.walker import GUARDED, Walk

HOME = {"home": True}


@contextlib.contextmanager
def new_walk():
    """Yield a walk in its first state."""
    with new_bed(STANDBY_HOLD_DOWN_S="12", STANDBY_PREEMPT_S="5") as bed, contextlib.ExitStack() as stack:
        portal = Portal(bed.operator)
        portal.api("POST", "config/apply/", cable(bed) | file_between(None, FIRST))
        stack.enter_context(partner_firewall()).configure(ADDRESS, "b1", [([NETWORK], [SERVED])])
        netfilter = socket_at(GUARDED, socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
        stack.enter_context(running_systemd(bed.agent_folder(GUARDED), netfilter))
        for site in (*SITES, BACKUP, STANDBY):
            bed.start_agent(site, bed.agent_folder(site) / "state")
        limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        walk = Walk(bed, portal, Traffic())
        stack.callback(walk.traffic.end)
        assert not walk.take(HOME)
        yield walk


def read_steps(path):
    return [json.loads(line) for line in path.read_text().splitlines() if line.startswith("{")]


def save_failure(walk, steps, checks, path):
    """Save the steps, and then each shorter list that fails one of the same checks."""

    def save(steps):
        path.write_text("".join(json.dumps(step) + "\n" for step in steps))
        print(f"Saved {len(steps)} steps in {path}. Reducing them; Ctrl-C stops that.", flush=True)

    def fails(steps):
        walk.take(HOME)
        if has_failed := any(walk.can_take(step) and checks & walk.take(step).keys() for step in steps):
            save(steps)
        return has_failed

    path.parent.mkdir(parents=True, exist_ok=True)
    save(steps)
    reduced(steps, fails)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--steps", type=int, default=200)
    parser.add_argument("--pairs", choices=("yes", "no"), default="yes", help="begin with pairwise.py")
    options, lap = parser.parse_args(), []
    with new_walk() as walk:
        steps = random_steps(options.seed, options.steps, walk)
        if options.pairs == "yes":
            steps = itertools.chain(steps_through(configurations(), walk), [HOME], steps)
        for step in steps:
            lap.append(step)
            if found := walk.take(step):
                save_failure(
                    walk, lap, found.keys(), CHECKOUT / f".pytest_cache/logs/walk-{options.seed}.jsonl"
                )
                return 1
            if step == HOME:
                lap.clear()
        print(dict(walk.counts))
    return 0


if __name__ == "__main__":
    sys.exit(main())
