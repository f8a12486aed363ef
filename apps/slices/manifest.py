"""Everything that ``slices`` adds to the portal. It has no code on devices."""

from apps.slices.declarations import ACTIONS, EVENTS, QUERIES
from nfvportal.plugins import AppManifest, Periodic

MANIFEST = AppManifest(
    name="slices",
    title="Slices",
    django_app="apps.slices",
    api="apps.slices.api.urls",
    events=EVENTS,
    queries=QUERIES,
    actions=ACTIONS,
    schedule=[
        Periodic(
            "slices.advance", 2, "engine", "confirm or roll back slices, and open and close their windows"
        ),
    ],
    bounded_tables={"slices.Slice": "created by operators"},
    config_sections={"slices.slices": "apps.slices.config:Slices"},
    agent_modules=["apps.slices.declarations"],  # the manifest imports it
)
