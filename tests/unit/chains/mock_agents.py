"""Agents that acknowledge deployments without a device."""

import threading
import time
from collections.abc import Iterable

from django.db import connection

from nfvportal.portal.inventory.desired_states import desired_state_applied, marked_reconcile
from nfvportal.portal.inventory.models import DesiredState
from tests.support.chains import agent_event


class Agents:
    """Devices that obey: they apply what they shall hold, and the classifier tells of every switch."""

    def __init__(self) -> None:
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._obey, daemon=True)
        self.refuses = ""
        self.tells = True
        self.late_s = 0.0  # how long after telling of a switch the classifier says that it applied its state

    def __enter__(self) -> "Agents":
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()

    def _obey(self) -> None:
        told: set[tuple[int, int]] = set()
        silent_until_s = 0.0
        while not self._stop.wait(0.02):
            marked_reconcile()
            state = DesiredState.objects.filter(role="chains.classifier").first()
            spec = state.spec if state and self.tells else {"paths": [], "active": {}}
            active = {(path["path"], spec["active"].get(str(path["path"]), 0)) for path in spec["paths"]}
            switched = active - told
            if self.late_s and any(epoch for _, epoch in switched):
                silent_until_s = time.monotonic() + self.late_s
            told = active
            for path, epoch in switched:
                agent_event(
                    "chains.epoch_active", path=path, epoch=epoch, held_packets=2, waited_ms=0.5, lost=0
                )
            self._answer(DesiredState.objects.filter(role="chains.server"))
            if state is not None and time.monotonic() >= silent_until_s:
                self._answer([state])  # what was read above: it may have changed since
        connection.close()

    def _answer(self, states: Iterable[DesiredState]) -> None:
        for state in states:
            is_refused = state.role == self.refuses
            desired_state_applied(
                device_id=state.device_id, role=state.role, revision=state.revision, ok=not is_refused,
                error="no room" if is_refused else "",
            )  # fmt: skip
