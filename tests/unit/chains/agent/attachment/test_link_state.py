"""Link-state propagation against links that take time to negotiate."""

from random import Random

import pytest

from apps.chains.agent.classifier.attachment.link_state import NEGOTIATION_S, LinkPropagation

NAMES = ("lan0", "wan0")


@pytest.mark.parametrize("seed", range(20))
def test_it_settles_on_the_cables_state_whatever_came_before(seed: int) -> None:
    random = Random(seed)
    propagation, now_s = LinkPropagation(NAMES, 0), 0
    negotiation_s = random.randrange(int(NEGOTIATION_S))
    linked_s = dict.fromkeys(NAMES, 0)
    for _ in range(50):
        is_plugged = {name: random.random() < 0.6 for name in NAMES}
        duration_s = random.choice((1, 3, 40))
        for _ in range(duration_s):
            now_s += 1
            for name in NAMES:
                linked_s[name] = (
                    linked_s[name] + 1 if is_plugged[name] and name != propagation.held_down else 0
                )
            propagation.observe({name: linked_s[name] > negotiation_s for name in NAMES}, now_s)
        plugged = [name for name in NAMES if is_plugged[name]]
        if duration_s == 40 and plugged:
            assert propagation.held_down == ("" if len(plugged) == 2 else plugged[0])
