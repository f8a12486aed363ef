"""Reads a whole cluster, of whatever kind: endpoints and access in, values out.

The portal asks members that it reaches; agents on members ask their own and send what it said (``Told``) as it is.
"""

import time
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Final
from urllib.parse import urlsplit

from apps.cluster.agent.drivers.adapters import ADAPTERS, answer_of, endpoint_ask, tls_of, write_try
from apps.cluster.agent.drivers.connection import ENCRYPTED
from apps.cluster.agent.drivers.values import REPLACED, STRAY, Access, Answer, MemberReading, Reading, Told

ALONE: Final = (
    "it does not list the other members: add all their endpoints, or enrol an agent on a member's host"
)
REMOVED: Final = "it was removed from the cluster but is still running: stop it and remove its endpoint"
# Who is silent there may be gone for good.
NO_MEMBER: Final = "No member has this address: if the member was removed, remove this endpoint too"
ADVERTISED: Final = "correct its advertised client URL, or add its address to the endpoints"
OWN_HOST: Final = f"it advertises the loopback URL {{}}: {ADVERTISED}"


def cluster_read(
    endpoints: Sequence[str],
    access: Access,
    known: Sequence[MemberReading] = (),
    told: Mapping[str, Told] | None = None,
    *,
    kind: str = "etcd",
    tries_writes: bool = False,
    cluster_id: str = "",
) -> Reading:
    """Ask all members at once; those nobody entered are found from any that answers.

    Args:
        endpoints: URLs as people entered them.
        known: the members of last time; they are asked too, in case no endpoint answers.
        told: what agents have just heard at some URLs; nobody asks there again.
        kind: one of ``ADAPTERS``.
        tries_writes: whether to try through each member that is asked whether its clients can write.
        cluster_id: the ID of last time; empty: it is not known.

    Raises:
        ValueError: certificates or key cannot be used; says which.
    """
    context = tls_of(kind, access)
    is_encrypted = all(url.startswith(ENCRYPTED) for url in endpoints)
    is_afar = not any(_is_own_host(url) for url in endpoints)
    heard = {url: answer_of(kind, url, answer) for url, answer in (told or {}).items()}
    observed_at_s: dict[str, float] = {}

    def ask(url: str) -> Answer | str:
        if is_encrypted and not url.startswith(ENCRYPTED):
            return f"it advertises a URL without TLS, unlike the configured endpoints: {ADVERTISED}"
        if is_afar and _is_own_host(url):
            return OWN_HOST.format(url)
        started_s = time.time()
        told = endpoint_ask(kind, url, access, context)
        observed_at_s[url] = started_s if isinstance(told, str) else time.time()
        if tries_writes and not isinstance(told, str):
            told = {**told, "write": write_try(kind, url, access, context, told)}
        return answer_of(kind, url, told)

    def ask_all(urls: Iterable[str]) -> None:
        new = [url for url in dict.fromkeys(urls) if url and url not in heard]
        if new:
            with ThreadPoolExecutor(len(new)) as pool:
                heard.update(zip(new, pool.map(ask, new), strict=True))

    ask_all([*endpoints, *(member.url for member in known)])
    found = {answer.member_id for answer in heard.values() if isinstance(answer, Answer)}
    listed = _members(_own_answers(heard, known, cluster_id), known)
    ask_all(member.url for member in listed if member.member_id not in found)
    own = _own_answers(heard, known, cluster_id)
    is_replaced = bool(cluster_id and own) and own[0].cluster_id != cluster_id
    members = _members(own, () if is_replaced else known)
    if own and len(members) <= 1 and not own[0].lists_all and ADAPTERS[kind].is_raft:
        members, own = [], []
    said = _of_members(heard, members, own)
    if ADAPTERS[kind].has_cluster_id and (own or cluster_id):
        said |= _strays(heard, members or known, own)
    leader_id = _leader_of(members, own)
    return Reading(
        tuple(_with_answer(member, said, leader_id, ADAPTERS[kind].replaced_advice) for member in members),
        _problems(endpoints, members, heard, said),
        observed_at_s,
        own[0].cluster_id if own and ADAPTERS[kind].has_cluster_id else "",
    )


def _of_members(
    heard: Mapping[str, Answer | str], members: Sequence[MemberReading], own: Sequence[Answer]
) -> dict[str, Answer | str]:
    """Replace the responses of other clusters and of removed members with the reason."""
    stranger = "it belongs to another cluster: remove this endpoint" if own else ALONE
    said = {
        url: answer if isinstance(answer, str) or answer in own else stranger for url, answer in heard.items()
    }
    ids = {member.member_id for member in members}
    said |= {
        url: REMOVED
        for url, answer in said.items()
        if isinstance(answer, Answer) and answer.member_id not in ids
    }
    said |= {
        url: replace(answer, hears={peer: answer.hears.get(peer, False) for peer in ids - {answer.member_id}})
        for url, answer in said.items()
        if isinstance(answer, Answer) and answer.omits_unreachable
    }
    return said


def _strays(
    heard: Mapping[str, Answer | str], members: Sequence[MemberReading], own: Sequence[Answer]
) -> dict[str, str]:
    """Return the problem of each member at whose URL another cluster responds."""
    answers = {member.url: heard.get(member.url) for member in members}
    return {url: STRAY for url, answer in answers.items() if isinstance(answer, Answer) and answer not in own}


def _problems(
    endpoints: Sequence[str],
    members: Sequence[MemberReading],
    heard: Mapping[str, Answer | str],
    said: Mapping[str, Answer | str],
) -> dict[str, str]:
    """Return URL -> why it gave no status; ``said`` is ``heard`` with responses of non-members rejected."""
    urls = {member.url for member in members}
    problems = {url: answer for url, answer in said.items() if isinstance(answer, str)}
    if members:
        problems |= {
            url: f"{heard[url]}. {NO_MEMBER}"
            for url in endpoints
            if isinstance(heard[url], str) and url not in urls
        }
    return problems


def _is_own_host(url: str) -> bool:
    host = urlsplit(url).hostname or ""
    return host in ("localhost", "::1") or host.startswith("127.")


def _own_answers(
    heard: Mapping[str, Answer | str], known: Sequence[MemberReading], cluster_id: str
) -> list[Answer]:
    """Return the answers of our cluster, those that know most before the others.

    That is the cluster of last time, or else the one with most answers. One that takes the place of a silent cluster,
    as after a restore, must respond at a majority of its addresses.
    """
    answers = [answer for answer in heard.values() if isinstance(answer, Answer)]
    ids = Counter(answer.cluster_id for answer in answers)
    if ids and cluster_id not in ids:
        largest, count = ids.most_common(1)[0]
        if not cluster_id or 2 * count > len({member.url for member in known}):
            cluster_id = largest
    own = [answer for answer in answers if answer.cluster_id == cluster_id]
    return sorted(own, key=lambda answer: (answer.lists_all, answer.log_index or 0), reverse=True)


def _members(own: Sequence[Answer], known: Sequence[MemberReading]) -> list[MemberReading]:
    """Return the members by the newest list; where each tells only of itself, all that ever did."""
    if not own or own[0].lists_all:
        listed = (member for answer in own for member in answer.members if member.peer_port)
        others = {member.member_id: member for member in (*known, *listed)}
        return [_completed(one, others.get(one.member_id)) for answer in own[:1] for one in answer.members]
    spoken = [member for answer in own for member in answer.members]
    return list({member.member_id: member for member in (*known, *spoken)}.values())


def _completed(member: MemberReading, other: MemberReading | None) -> MemberReading:
    """Take a peer address from another list. OpenDaylight omits its own, and after a restart those of the others."""
    if member.peer_port or other is None:
        return member
    return replace(member, url=member.url or other.url, address=other.address or member.address)


def _leader_of(members: Sequence[MemberReading], own: Sequence[Answer]) -> str:
    """Return who leads those who only know that somebody does: whom others name, else the only one that is silent."""
    named = {answer.leader_id for answer in own if answer.leader_id}
    silent = {member.member_id for member in members} - {answer.member_id for answer in own}
    candidates = named or silent
    return candidates.pop() if len(candidates) == 1 else ""


def _with_answer(
    member: MemberReading, heard: Mapping[str, Answer | str], leader_id: str, replaced_advice: str
) -> MemberReading:
    """Return a member of the list with what it said, at whatever address."""
    for url, answer in heard.items():
        if isinstance(answer, Answer) and answer.member_id == member.member_id:
            return replace(
                member,
                url=url,
                term=answer.term,
                log_index=answer.log_index,
                log_term=answer.log_term,
                last_index=answer.last_index,
                leader_id=leader_id if answer.leader_id is None else answer.leader_id,
                has_pre_vote=answer.has_pre_vote,
                election_timeout_ms=answer.election_timeout_ms,
                hears=answer.hears,
                refuses=answer.refuses,
                shards=answer.shards,
            )
    problem = heard.get(
        member.url, "it was added, but has not started: start it, or remove it from the cluster"
    )
    if isinstance(problem, Answer):
        problem = f"{REPLACED}: {replaced_advice.format(id=member.member_id)}"
    return replace(member, problem=problem)
