"""Cleans up after a forwarder. The agent's own process imports this, so it must not need the compiled fast path."""

import logging

from apps.chains.agent.classifier.offload.segmenter import remove_pair
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux import bpf_ingress

logger = logging.getLogger(__name__)


def remove_leftovers() -> None:
    """Remove the tc filters and interfaces of a forwarder that has ended. They no longer affect packets."""
    try:
        remove_pair()
        bpf_ingress.remove_filters()
    except (InvalidInputError, OSError) as error:
        logger.warning("could not clean up after flow offload: %s", error)
