"""The steps of ``nfvportal up --check`` for clusters."""

from collections.abc import Iterator

from nfvportal.server.check import LIVE_WITHIN_S, RoundTrip, Step, poll


def steps(trip: RoundTrip) -> Iterator[Step]:
    """Yield the test that the demo's cluster is watched."""

    def leaders() -> list[str]:
        path = "/api/v1/cluster/clusters/"
        states = {
            row["name"]: trip.browser.get_json(f"{path}{row['id']}/state/") for row in trip.browser.rows(path)
        }
        return [
            f"{state['leader']} is the leader of {name}" for name, state in states.items() if state["leader"]
        ]

    if trip.is_demo:
        yield "cluster", lambda: ", ".join(poll("a cluster with a leader", LIVE_WITHIN_S, leaders))
