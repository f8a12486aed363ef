"""The demo's split-signature case: the same message through the same IPS, without and with *MPTCP-aware*."""

import sys
import uuid
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

from django.contrib.auth.models import User

from apps.chains.formats.definition import definition_parse
from apps.chains.mapping import definition_of
from apps.chains.models import Chain
from apps.chains.services.apply_job import plan_apply
from apps.chains.services.chains import chain_create
from apps.chains.services.plans import plan_make
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import ProgramMissingError, find_program
from nfvportal.lab.demo_wiring import LAPTOP, LAPTOP_ADDRESSES, SERVER, SERVER_ADDRESS
from nfvportal.portal.demo.demo import is_demo
from nfvportal.portal.demo.services import lab
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import JobHandle
from nfvportal.portal.jobs.services import job_start

JOB: Final = "chains.split_demo"
MARKER: Final = "NFVPORTAL-TEST-MARKER-0001"
PARTS: Final = (MARKER[:13], MARKER[13:])
UNAWARE, AWARE = "split-signature-unaware", "split-signature"
_PORTS: Final = {UNAWARE: 7001, AWARE: 7002}
_RULE: Final = (
    f'drop tcp any any -> any any (msg:"Test marker"; content:"{MARKER}"; priority:1; sid:9000001;)'
)
_PROGRAM: Final = (sys.executable, "-m", "nfvportal.lab.traffic.split_message")
_TIMEOUT_S: Final = 60


def demo_start(user: User) -> None:
    """Start the job, unless it is running."""
    if not Job.objects.filter(kind=JOB, finished_at=None).exists():
        job_start(kind=JOB, params={}, user=user)


def demo_run(job: JobHandle) -> dict[str, Any]:
    """Deploy both chains if they are not live, and send the marker through each."""
    if not is_demo():
        raise InvalidInputError("", "this job needs the lab topology demo")
    chains = [_live_chain(job, name) for name in _PORTS]
    job.progress(0.9, "sending the marker")
    runs = []
    for chain in chains:
        nf, received = definition_of(chain)["nfs"][0], _send(_PORTS[chain.name])
        run = {"chain": chain.name, "type": nf["type"], "is_mptcp_aware": nf.get("is_mptcp_aware", False)}
        runs.append({**run, "received": received, "is_blocked": MARKER not in received})
    return {"runs": runs}


def _live_chain(job: JobHandle, name: str) -> Chain:
    chain = Chain.objects.filter(name=name).first()
    chain = chain or chain_create(
        definition=definition_parse(demo_definition(name)), actor=job.user, note="sample"
    )
    if not chain.deployments.filter(is_active=True).exists():
        plan = plan_make(
            chain=chain, actor=job.user, reason="demo", job_id=uuid.uuid5(uuid.UUID(job.id), name)
        )
        plan_apply(job, plan.pk, "demo")
    return chain


def has_suricata() -> bool:
    """Whether the lab's servers have Suricata. They run on this machine."""
    try:
        find_program("suricata")
    except ProgramMissingError:
        return False
    return True


def demo_definition(name: str) -> dict[str, Any]:
    """Return one of the two chains: with Suricata if it is installed, otherwise with the built-in IPS."""
    nf: dict[str, Any] = {"name": "suricata", "type": "suricata_ips", "params": {"rules": _RULE}}
    if not has_suricata():
        signature = {"name": "Test marker", "pattern": MARKER, "severity": "high"}
        nf = {"name": "ips", "type": "ips", "params": {"signatures": [signature]}}
    return {
        "name": name,
        "title": f"Split signature, {'' if name == AWARE else 'not '}MPTCP-aware",
        "nfs": [{**nf, "is_mptcp_aware": name == AWARE}],
        "match": {"dst": f"{SERVER_ADDRESS}/32", "proto": "tcp", "dst_port": [_PORTS[name]]},
        "attachment": "dc-classifier",
        "rate_pps": 10,
        "replan": "off",
    }


def _send(port: int) -> str:
    """Return what the server has received."""
    target = (SERVER_ADDRESS, str(port))
    with ThreadPoolExecutor() as pool:
        receiver = pool.submit(lab().exec, SERVER, [*_PROGRAM, "receive", *target], _TIMEOUT_S)
        sent = lab().exec(LAPTOP, [*_PROGRAM, "send", *target, *LAPTOP_ADDRESSES, *PARTS], _TIMEOUT_S)
    for result in (sent, receiver.result()):
        if result["exit_code"] != 0:
            reason = result["stderr"].strip().rpartition("\n")[2] or "timed out"
            raise InvalidInputError("", f"{LAPTOP} could not send to {SERVER}: {reason}")
    return str(receiver.result()["stdout"])
