"""Alarms for a live chain that does not work: packets enter it and do not leave, or its classifier failed."""

from typing import Final

from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.models import Chain, Deployment, DeploymentStatus, FailurePolicy, LatencySample
from apps.chains.selectors.devices import attachment_errors
from apps.chains.services.alarms import key_of
from apps.chains.specs import CLASSIFIER_ROLE, SERVER_ROLE, attachment_of
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.inventory.answers import AnswerWord
from nfvportal.portal.inventory.models import Device, DeviceStatus
from nfvportal.portal.inventory.standby import active_answers, active_ids, active_machine, active_status

PACKETS_LOST: Final = "chains.packets_lost"
NOT_ATTACHED: Final = "chains.not_attached"


def loss_check(chain: Chain, before: LatencySample, now: LatencySample) -> None:
    """Report a chain that lost most packets between two samples. Without packets, nothing changes."""

    def grown(*names: str) -> int:
        return max(0, sum((now.counters.get(name) or 0) - (before.counters.get(name) or 0) for name in names))

    lost, passed = grown("timed_out"), grown("out", "dropped")
    # Losses from before a switchover say nothing about the servers of the new epoch.
    if lost > passed and (row := chain.deployments.filter(is_active=True, epoch=before.epoch).first()):
        classifier_id = row.device_ids[CLASSIFIER]
        alarm_report(
            kind=PACKETS_LOST,
            key=key_of(chain),
            subject=chain.name,
            words=f"Packets enter the chain and do not leave it: {_cause(row)}.",
            data={"chain": chain.name},
            device_id=active_ids([classifier_id], CLASSIFIER_ROLE)[classifier_id],
        )
    elif passed:
        alarm_clear(kind=PACKETS_LOST, key=key_of(chain))


def _cause(row: Deployment) -> str:
    server_ids = [row.device_ids[name] for name in row.servers]
    answers = {answer.device: answer for answer in active_answers(server_ids, SERVER_ROLE)}
    servers = Device.objects.filter(pk__in=server_ids, roles__contains=[SERVER_ROLE])
    if servers.count() < len(server_ids):
        return "one of its servers was deleted or lost its role. Plan and apply the chain again"
    for name, answer in answers.items():
        if answer.word == AnswerWord.SILENT:
            return f"the agent of {name} is offline"
        if answer.word == AnswerWord.REFUSED:
            return f"{name} failed: {answer.reason}"
    if server_ids == [row.device_ids[CLASSIFIER]]:
        return f"the NFs on {', '.join(answers)} are overloaded or hang. See the Counters tab"
    return f"nothing returns from {', '.join(answers)}. Check the load, and the fabric's links, VLAN and MTU"


def attachments_check() -> None:
    """Report the live chains whose classifier does not run their configuration."""
    settled = Deployment.objects.filter(is_active=True).exclude(
        chain__deployments__status=DeploymentStatus.APPLYING
    )
    rows = list(settled.select_related("chain"))
    classifiers = Device.objects.filter(
        pk__in={row.device_ids[CLASSIFIER] for row in rows}, roles__contains=[CLASSIFIER_ROLE]
    )
    places = list(classifiers.values_list("pk", "name", "site"))
    names, sites = {pk: name for pk, name, _ in places}, {pk: site for pk, _, site in places}
    failed = {names[pk]: f"{names[pk]}: {error}" for pk, error in attachment_errors(names).items()}
    failed |= {
        answer.device: f"{answer.device} failed: {answer.reason}"
        for answer in active_answers(names, CLASSIFIER_ROLE)
        if answer.word in (AnswerWord.REFUSED, AnswerWord.INCOMPLETE) and not answer.is_held
    }
    offline = classifiers.alias(active=active_status(CLASSIFIER_ROLE)).filter(active=DeviceStatus.OFFLINE)
    for device in offline.select_related("attachment_point"):
        effect = (
            "passes unfiltered" if attachment_of(device).on_failure == FailurePolicy.OPEN else "is blocked"
        )
        machine = active_machine(device, CLASSIFIER_ROLE)
        failed[device.name] = f"the agent of {machine} is offline; if it is down, traffic {effect}"
    reported = set(Alarm.objects.filter(kind=NOT_ATTACHED, lasts=True).values_list("key", flat=True))
    for row in rows:
        name, key = names.get(row.device_ids[CLASSIFIER]), key_of(row.chain)
        if cause := failed.get(name) if name else "its device was deleted or is no longer a classifier":
            words = f"The chain's attachment point has a fault: {cause}."
            alarm_report(
                kind=NOT_ATTACHED,
                key=key,
                subject=row.chain.name,
                words=words,
                data={"chain": row.chain.name},
                site_id=sites.get(row.device_ids[CLASSIFIER]),
            )
        elif key in reported:
            alarm_clear(kind=NOT_ATTACHED, key=key)
