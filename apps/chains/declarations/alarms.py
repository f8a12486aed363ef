"""The kinds of alarms that ``chains`` raises."""

from nfvportal.plugins import AlarmKind

ALARMS = {
    # A busy machine delays packets for seconds, in bursts: only a lasting miss is an alarm.
    "chains.slo_missed": AlarmKind(
        "Chain latency above target",
        "warning",
        60,
        60,
        "/chains/{chain}/",
        flaps=0,
        description="The p99 latency exceeded the chain's target in most of the last 16 one-second samples. "
        "Check the latency per NF, then plan again or raise the target.",
    ),
    "chains.undeclared_write": AlarmKind(
        "Network function modified an undeclared field",
        "warning",
        0,
        0,
        "/chains/{chain}/",
        description="An NF modified a packet field that its action profile does not declare. "
        "Correct the profile, then plan and apply the chain again.",
    ),
    "chains.drift": AlarmKind(
        "Chain latency differs from plan",
        "warning",
        0,
        0,
        "/chains/{chain}/",
        is_raised=False,
    ),
    "chains.function_silent": AlarmKind(
        "Network function unresponsive",
        "critical",
        0,
        3,
        "/chains/{chain}/",
        description="An NF has held packets for 3 s without returning any. Check the agent's log on its server.",
    ),
    "chains.nf_failed": AlarmKind(
        "Network function failed",
        "critical",
        0,
        0,
        "/chains/{chain}/",
        flaps=0,
        silence_s=120,
        description="A program or an NF from a Python package did not start, crashed, hung, cannot use its "
        "store or broke its action profile. The message has a program's last output, and "
        "the agent's log a package's traceback. The alarm closes two minutes after the last report.",
    ),
    "chains.appliance_down": AlarmKind(
        "Appliance failed",
        "critical",
        0,
        0,
        "/chains/appliances/all/",
        flaps=0,
        description="No instance of an appliance on its server passes the health probe. The chain is blocked or "
        "bypasses it, unless it can move to an instance on another server.",
    ),
    "chains.appliance_degraded": AlarmKind(
        "Instance of an appliance failed",
        "warning",
        0,
        0,
        "/chains/appliances/all/",
        flaps=0,
        description="One instance does not pass its health probe, and another carries the traffic.",
    ),
    "chains.table_filling": AlarmKind(
        "Connection table is filling",
        "warning",
        0,
        0,
        "/chains/{chain}/",
        flaps=0,
        description="Established connections fill over 70 % of the table of a firewall, NAT or load balancer. "
        "Hosts with many connections may get no more. Check the named host, or raise `flows_max` "
        "or the NAT's port pool.",
    ),
    "chains.backend_down": AlarmKind(
        "Backend does not answer",
        "warning",
        0,
        0,
        "/chains/{chain}/",
        flaps=0,
        description="A load balancer leaves out a backend. "
        "The alarm closes when that backend answers a trial connection.",
    ),
    "chains.all_backends_down": AlarmKind(
        "No backend answers",
        "critical",
        0,
        0,
        "/chains/{chain}/",
        flaps=0,
        description="All backends of a load balancer fail their check, so it uses all of them. Check the service, "
        "and that replies return through the chain.",
    ),
    "chains.export_failed": AlarmKind(
        "Flow export failed",
        "warning",
        0,
        0,
        "/chains/{chain}/",
        flaps=0,
        description="A monitor cannot send to its IPFIX collector. Check the route from the chain server, and that the "
        "collector listens. A closed port is only noticed at a later export.",
    ),
    "chains.rules_skipped": AlarmKind(
        "Rules skipped",
        "warning",
        0,
        0,
        "/chains/{chain}/",
        flaps=0,
        description="Suricata runs without some rules, which are invalid or not allowed. "
        "Correct them, or disable their signatures under Chains, Rule sets.",
    ),
    "chains.update_failed": AlarmKind(
        "Network function not updated",
        "warning",
        10,
        0,
        "/chains/{chain}/",
        flaps=0,
        description="An NF keeps running with its previous files or code, because the new ones cannot be used. "
        "The message names the cause.",
    ),
    "chains.rule_set_failed": AlarmKind(
        "Rule set not updated",
        "warning",
        0,
        0,
        "/chains/suricata/rule-sets/",
        flaps=0,
        description="A rule set could not be fetched, or its rollout was taken back. "
        "The alarm closes with the next successful update.",
    ),
    "chains.packets_lost": AlarmKind(
        "Chain loses its traffic",
        "critical",
        5,
        3,
        "/chains/{chain}/",
        flaps=0,
        silence_s=300,
        description="Most packets that enter the chain neither leave it nor are dropped by an NF. "
        "The message names the cause, such as an offline server.",
    ),
    "chains.failed_over": AlarmKind(
        "Chain failed over",
        "warning",
        0,
        0,
        "/chains/{chain}/",
        flaps=0,
        silence_s=900,
        description="A server was lost, and the chain was moved to others. The message names the NFs that lost "
        "their state. The alarm closes after 15 minutes.",
    ),
    "chains.failover_blocked": AlarmKind(
        "Chain cannot fail over",
        "critical",
        0,
        0,
        "/chains/{chain}/",
        flaps=0,
        description="A server is lost and the chain cannot be moved, for example for lack of capacity, or because "
        "an NF is pinned or changes are on hold. The portal retries every 5 s.",
    ),
    "chains.not_attached": AlarmKind(
        "Chain is not attached",
        "critical",
        45,  # longer than an agent needs to reach another portal server
        0,
        "/chains/{chain}/",
        flaps=0,
        description="The classifier of a live chain is offline, cannot apply its configuration, or lost its role. "
        "Traffic may be blocked or pass unfiltered.",
    ),
    "chains.signature_matched": AlarmKind(
        "Signature matched",
        "warning",
        0,
        0,
        "/chains/{chain}/#alerts",
        flaps=0,
        silence_s=900,
        description="An NF raised an alert of high severity, or an alert about an MPTCP connection. There is one "
        "alarm per chain and rule. It names the latest connection, and closes 15 minutes after it.",
    ),
    "chains.manifest_invalid": AlarmKind(
        "Fault in a program manifest",
        "warning",
        0,
        0,
        "/devices/{device}/",
        flaps=0,
        description="A manifest on a chain server has an alert field or a counter that cannot work, such as an "
        "unknown severity. Its NFs keep running. Correct the file, and test it with `nfvportal nf check`.",
    ),
    "chains.overshadowed": AlarmKind(
        "Chain shadowed by another chain",
        "warning",
        5,
        0,
        "/chains/{chain}/",
        flaps=0,
        description="Another chain matches all traffic of this live chain, and is set to skip it. "
        "Remove that setting, or narrow the other chain's match.",
    ),
    "chains.runs_routed": AlarmKind(
        "Attachment point runs as routed",
        "warning",
        0,
        0,
        "/chains/fabric/devices/",
        flaps=0,
        description="A transparent attachment point would bridge a WAN gateway's own ports, so it runs in routed mode. "
        "Set that mode, or give it other ports.",
    ),
    "chains.network_missing": AlarmKind(
        "Chain names a missing network",
        "warning",
        0,
        0,
        "/chains/{chain}/",
        flaps=0,
        description="A network in a live chain's match was renamed or deleted. Under a new name, it skips the chain.",
    ),
    "chains.not_deployed": AlarmKind(
        "Chain is not deployed",
        "warning",
        0,
        0,
        "/chains/{chain}/",
        flaps=0,
        description="A deployment that a task, the editor or a file requested has failed. An earlier version may be "
        "live. Fix the cause and apply the chain, or delete it.",
    ),
    "chains.sources_hidden": AlarmKind(
        "NAT hides denied hosts",
        "warning",
        0,
        0,
        "/chains/{chain}/",
        flaps=0,
        is_raised=False,
    ),
    "chains.agent_bypasses": AlarmKind(
        "Old agent can bypass chains",
        "warning",
        0,
        0,
        "/devices/",
        flaps=0,
        is_raised=False,
    ),
    "chains.site_chain_bypassed": AlarmKind(
        "Site's chain bypassed",
        "warning",
        5,
        0,
        "/chains/{chain}/",
        flaps=0,
        is_raised=False,
    ),
}
