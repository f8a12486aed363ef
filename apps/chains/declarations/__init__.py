"""The queries, actions and rules that ``chains`` offers. ``interfaces`` implements them."""

from nfvportal.plugins import PORTAL, Action, EventType, Field, Query

CHAIN = Field("string", "Name of the chain.", suggestions="apps.chains.interfaces:chain_names")
INSTANCES = Field("integer", "Number of instances of each NF.", minimum=1, maximum=8)
JOB = {
    "job": Field(
        "string", "ID of the job that deploys the change; null if nothing changes.", is_optional=True
    )
}
UNDO_DEPLOYMENT = "apps.chains.interfaces:undo_deployment"
DEPLOYMENT_EVENTS = (
    "chains.plan_ready",
    "chains.plan_refused",
    "chains.deployment_live",
    "chains.deployment_failed",
    "chains.deployment_removed",
)

EVENTS = {
    "chains.scaling_recommended": EventType(
        "Scaling recommended",
        "{nf} in chain {chain} is at {load_percent} % load; scale {direction} from {current_instances} to {instances}.",
        data={
            "chain": CHAIN,
            "nf": Field("string", "The busiest NF."),
            "load_percent": Field("number", "Its load per instance."),
            "direction": Field("string", "Whether to add or remove instances.", choices=("out", "in")),
            "current_instances": Field("integer", "The live number of instances."),
            "instances": Field("integer", "The recommended number."),
        },
        owner=PORTAL,
    ),
}
QUERIES = {
    "chains.state": Query(
        "apps.chains.interfaces:state",
        "Chain state",
        "Returns a chain's status, live plan and latest measurements.",
        input={"chain": CHAIN},
        output={
            "status": Field("string", "As in the list of chains, such as draft, applying or live."),
            "plan": Field("integer", "ID of the live plan.", is_optional=True),
            "instances": Field("integer", "The live number of instances; 0 if the chain is not deployed."),
            "servers": Field("string", "The servers that run its NFs.", is_list=True),
            "rate_pps": Field("number", "Measured packets per second.", is_optional=True),
            "latency_us_p99": Field("number", "Measured p99 latency.", is_optional=True),
            "holds": Field("string", "The reasons for which changes are on hold.", is_list=True),
        },
    ),
}
ACTIONS = {
    "chains.apply": Action(
        "apps.chains.interfaces:apply",
        "Apply a chain",
        "Deploys a chain. Undo restores the previous plan, or undeploys the chain if there was none.",
        input={
            "chain": CHAIN,
            "plan": Field(
                "integer", "ID of a plan; without it, the latest version is planned.", is_optional=True
            ),
        },
        output=JOB,
        undo=UNDO_DEPLOYMENT,
        causes=DEPLOYMENT_EVENTS,
    ),
    "chains.roll_back": Action(
        "apps.chains.interfaces:roll_back",
        "Roll back a chain",
        "Deploys the plan that was live before the current one.",
        input={"chain": CHAIN},
        output=JOB,
        undo=UNDO_DEPLOYMENT,
        causes=DEPLOYMENT_EVENTS,
    ),
    "chains.set_instances": Action(
        "apps.chains.interfaces:set_instances",
        "Scale a chain",
        "Deploys the live version of a chain with another number of instances. Removed instances drain first. "
        "The saved chain does not change.",
        input={"chain": CHAIN, "instances": INSTANCES},
        output=JOB,
        undo=UNDO_DEPLOYMENT,
        causes=DEPLOYMENT_EVENTS,
    ),
    "chains.hold_changes": Action(
        "apps.chains.interfaces:hold_changes",
        "Hold chain changes",
        "Prevents deploying, scaling and undeploying any chain until it is undone or expires. Traffic is not affected.",
        input={
            "reason": Field("string", "Shown to users whose change is rejected.", max_length=200),
            "duration_s": Field(
                "integer", "When the hold expires.", default=86_400, minimum=1, maximum=30 * 86_400
            ),
        },
        output={"expires_at_s": Field("number", "Unix time.")},
        undo="apps.chains.interfaces:release_hold",
    ),
}
RULES = {
    "block-on-high-severity-alert": {
        "description": "Block all subflows of a connection when an NF raises a high-severity alert.",
        "event": "chains.nf_alert",
        "conditions": [{"field": "severity", "operator": "equals", "value": "high"}],
        "group_by": ["subflows"],
        "action": "mptcp.block_connection",
        "arguments": {
            "subflows": "{subflows}",
            "tokens": "{tokens}",
            "duration_s": 3600,
            "reason": "Alert on {device}: {signature}",
        },
        "cooldown_s": 60,
        "max_runs_per_hour": 200,
    },
    "scale-with-load": {
        "description": "Add instances when a chain's busiest NF is above 80 % load, and remove them below 30 %.",
        "event": "chains.scaling_recommended",
        "group_by": ["chain"],
        "action": "chains.set_instances",
        "arguments": {"chain": "{chain}", "instances": "{instances}"},
        "cooldown_s": 0,
        "max_runs_per_hour": 60,
    },
}
