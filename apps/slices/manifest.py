"""Everything that ``slices`` adds to the portal. It has no code on devices."""

from apps.slices.declarations import ACTIONS, EVENTS, QUERIES
from nfvportal.plugins import (
    AlarmKind,
    AppManifest,
    Benchmark,
    Demo,
    NavItem,
    Periodic,
    SafeValues,
    Task,
    UserRole,
)

PAGE = "/slices/{name}/"

TASKS = (
    Task(
        "Request a slice",
        "/slices/add/",
        "add create new guarantee reserve bandwidth latency",
        UserRole.OPERATOR,
    ),
)

MANIFEST = AppManifest(
    name="slices",
    title="Slices",
    django_app="apps.slices",
    api="apps.slices.api.urls",
    pages="apps.slices.urls",
    navigation=[NavItem("Slices", "/slices/", key="n")],
    tasks=TASKS,
    tile="apps.slices.overview:tile",
    explain_steps="apps.slices.explain:steps",
    site_sections=["apps.slices.overview:site_slices"],
    site_removal=["apps.slices.services.site_removal:removal_steps"],
    search={"Slices": "apps.slices.overview:search_slices"},
    metrics=["apps.slices.selectors:slice_metrics"],
    demo=Demo("apps.slices.seeds:demo_setup"),
    alarms={
        "slices.degraded": AlarmKind(
            "Slice degraded",
            "warning",
            5,
            10,
            PAGE,
            flaps=0,
            description="The gateways cannot give a slice its guaranteed rate, usually because a link has failed.",
        ),
        "slices.objective_missed": AlarmKind(
            "Slice misses its objectives",
            "warning",
            30,
            30,
            PAGE,
            flaps=0,
            description="A slice's latency or loss is above its objective, or its chain has a fault.",
        ),
        "slices.not_deployed": AlarmKind(
            "Slice not deployed",
            "critical",
            5,
            10,
            PAGE,
            flaps=0,
            description="A slice could not be built and was rolled back. The portal keeps retrying.",
        ),
    },
    events=EVENTS,
    queries=QUERIES,
    actions=ACTIONS,
    schedule=[
        Periodic(
            "slices.assure",
            5,
            "engine",
            "measure slices, and re-plan those that miss an objective",
            when="apps.slices.tasks:assure_work",
        ),
        Periodic(
            "slices.advance",
            2,
            "engine",
            "confirm or roll back slices, and open and close their windows",
            when="apps.slices.tasks:advance_work",
        ),
        Periodic(
            "slices.wake",
            10,
            "engine",
            "retry pending slices after a change of the configuration or the network",
            when="apps.slices.tasks:wake_work",
        ),
    ],
    bounded_tables={
        "slices.Slice": "created by operators",
        "slices.Assurance": "one row per slice",
        "slices.SliceMonth": "one row per slice and month",
    },
    config_groups={"WAN and routing": ["slices.slices"]},
    config_sections={"slices.slices": "apps.slices.config:Slices"},
    safe_values={
        "slices.nf_defaults": SafeValues("slices.slices", "apps.slices.services.safe_values:of_slice")
    },
    agent_modules=["apps.slices.declarations"],  # the manifest imports it
    benchmarks={
        "slices": Benchmark(
            "tests.benchmarks.slices", "Guarantees under overload and failures; admission time"
        )
    },
)
