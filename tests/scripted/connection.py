"""The portal's end of an agent's connection: the real session and services, without a socket or an event loop."""

import secrets
import time

from nfvportal.celery import app
from nfvportal.common import wire
from nfvportal.portal.fleet import sessions
from nfvportal.portal.fleet.reported_interfaces import interface_reports_store
from nfvportal.portal.fleet.southbound import session as actions
from nfvportal.portal.fleet.summaries import summaries_queue
from nfvportal.portal.fleet.update_job import rejection_report
from nfvportal.portal.inventory.desired_states import desired_states_applied


class Connection:
    """A frame that the portal would reject or ignore fails the test.

    Attributes:
        to_agent: the frames that the agent has not read yet.
    """

    def __init__(self, token):
        self.device = sessions.device_identify(token)
        self.to_agent, self.id = [], secrets.token_hex(8)
        self._session = actions.Session(self.device.identity, time.monotonic())
        self._sent_revisions = {}

    def receive(self, frame):
        self._carry_out(self._session.received(wire.encode(frame), time.monotonic()))

    def deliver(self, message):
        """Take a message of the channel layer."""
        match message["type"]:
            case "desired.changed":
                self._send_desired()
            case "agent.update":
                self.to_agent.append({"type": "update", "sha256": message["sha256"]})
            case "agent.lease":
                self._carry_out(self._session.lease(message["role"], message["key"], message["duration_s"]))
            case "agent.ask":
                self._carry_out(self._session.ask(message["id"], message["question"], message["data"]))

    def close(self):
        sessions.devices_gone([(self.device.pk, self.id)])

    def _send_desired(self):
        ((device, states),) = sessions.sessions_refresh([(self.device.pk, self._sent_revisions)])
        self._session.device_is(name=device.identity.device, roles=device.identity.roles)
        self._sent_revisions |= {role: revision for role, revision, _ in states}
        self._carry_out(self._session.desired(states))

    def _carry_out(self, todo):
        pk = self.device.pk
        for action in todo:
            match action:
                case actions.Send(frame):
                    self.to_agent.append(wire.decode(wire.encode(frame), wire.FROM_PORTAL))
                case actions.GoOnline():
                    sessions.devices_online([(pk, self.id, action)])
                case actions.LoadDesired():
                    self._send_desired()
                case actions.StoreEvent(frame):
                    self._commit(sessions.agent_events_store, frame, "ack")
                case actions.StoreSummary(frame):
                    self._commit(summaries_queue, frame, "summary_ack")
                case actions.ForwardSamples(role, columns):
                    app.send_task("inventory.ingest", args=[[(role, pk, columns)]])
                case actions.StoreApplied(frame):
                    desired_states_applied([(pk, frame)])
                case actions.StoreInterfaces(columns):
                    interface_reports_store([(pk, columns)])
                case actions.StoreUpdateRejection(columns):
                    rejection_report(device_id=pk, columns=columns)
                case actions.Seen() | actions.ClockSeen():
                    pass  # the bed notes all sessions at once
                case _:
                    raise AssertionError(f"{self.device.identity.device}: {action}")

    def _commit(self, store, frame, ack):
        store([sessions.Delivery(self.device.pk, self.device.identity.device, [frame], 0.0)])
        self._carry_out(self._session.committed(frame["id"], ack))
