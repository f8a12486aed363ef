"""A gateway's first chain takes minutes to prepare. Meanwhile the gateway must go on failing over, and take changes."""

import asyncio
from unittest.mock import patch

from apps.chains.agent.classifier.role import Classifier
from apps.wan.gateway.agent.role import Gateway
from nfvportal.agent.ports import RoutedPort, ports_of
from tests.unit.wan.agent.specs import GATEWAY, Context

ROUTED = {
    "mode": "routed",
    "ingress": "lan0",
    "egress": "",
    "skipped_networks": [],
    "fabric": "f0",
    "paths": [],
}


def context_in(folder):
    context = Context()
    context.state_dir = folder / "role"
    return context


async def test_periodic_passes_need_not_wait_for_a_role_that_follows_the_ports(tmp_path):
    async def follow_for_ever():
        is_asked.set()
        await asyncio.Event().wait()

    is_asked, context = asyncio.Event(), context_in(tmp_path)
    ports_of(context).watchers["slow"] = follow_for_ever
    gateway = Gateway(context)
    applying = asyncio.create_task(gateway.apply(GATEWAY))
    await is_asked.wait()
    assert not gateway._busy.locked()
    applying.cancel()


async def test_a_new_network_does_not_wait_for_the_first_chain_which_then_inspects_it(tmp_path):
    async def prepare(spec, attachment):
        lans.append(attachment.lans)
        is_preparing.set()
        await is_compiled.wait()

    lans, is_preparing, is_compiled, context = [], asyncio.Event(), asyncio.Event(), context_in(tmp_path)
    classifier = Classifier(context)
    with patch.object(classifier, "_apply", prepare), patch.object(classifier._kernel, "block"):
        applying = asyncio.create_task(classifier.apply(ROUTED))
        await is_preparing.wait()
        routing = asyncio.create_task(ports_of(context).route([RoutedPort("lan1", "guests")]))
        await asyncio.sleep(0)
        assert routing.done()
        is_compiled.set()
        await applying
    assert list(map(list, lans)) == [["lan0"], ["lan0", "lan1"]]
