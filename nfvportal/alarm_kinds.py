"""The core's kinds of alarm, for its manifest."""

from nfvportal.plugins import AlarmKind

ALARMS = {
    "inventory.device_offline": AlarmKind(
        "Device offline",
        "warning",
        0,
        0,
        "/devices/{device}/",
        description="A device with a role has been offline for a minute while the portal was running. "
        "Check its power, its uplinks and its agent.",
    ),
    "inventory.change_rolled_back": AlarmKind(
        "Change rolled back",
        "warning",
        0,
        0,
        "/devices/{device}/",
        flaps=0,
        description="A device reverted a change that cut it off from the portal. "
        "Correct the change, or retry it on the device's page.",
    ),
    "config.unsafe_value": AlarmKind(
        "Unsafe value kept",
        "warning",
        0,
        0,
        "/alarms/safe-values/{values}/{object}/",
        flaps=0,
        description="An upgrade kept a stored value, because the safe one might cut off a network or an "
        "administrator, or could not be saved. The alarm's page applies the safe value, or keeps the stored one.",
    ),
    "inventory.packages_missing": AlarmKind(
        "Packages missing",
        "warning",
        0,
        0,
        "/devices/{device}/",
        flaps=0,
        description="A role fails for lack of a package, and the agent may not or could not install it, "
        "for example after an upgrade of the operating system. The message gives the command to run.",
    ),
    "inventory.agent_held": AlarmKind(
        "Agent too old",
        "warning",
        0,
        0,
        "/devices/{device}/",
        flaps=0,
        description="The device keeps forwarding with its last configuration, but receives no changes: no new "
        "blocks, peers or chains. Update the agent.",
        asks_for_update=True,
    ),
    # While both machines run, both reconnect within a minute.
    "inventory.device_twice": AlarmKind(
        "Duplicate device identity",
        "warning",
        0,
        0,
        "/devices/{device}/",
        flaps=0,
        silence_s=300,
        description="Two machines connect with the token of one device, usually after a machine was cloned. "
        "Add the clone as a separate device and enrol it.",
    ),
    "inventory.standby_not_ready": AlarmKind(
        "Standby not ready",
        "warning",
        25,
        0,
        "/devices/{device}/",
        flaps=0,
        description="The idle one of a site's two gateways does not run a role that acts on the site's traffic. "
        "The message states whether a takeover would block that traffic, or forward it unfiltered.",
    ),
    "notices.not_taken": AlarmKind(
        "Notification delivery failed",
        "warning",
        60,
        0,
        "/config/objects/recipients/{recipient}/",
        description="The last attempt to deliver a notification to a recipient failed. "
        "Check the error in the delivery log, correct the address and send a test.",
    ),
    "notices.recipient_unusable": AlarmKind(
        "Recipient unusable",
        "warning",
        0,
        0,
        "/config/objects/recipients/{recipient}/",
        flaps=0,
        description="A stored recipient gets no notifications, usually because the key that encrypted its "
        "address is lost. The other recipients get theirs. Enter the address again.",
    ),
    "notices.window_ignored": AlarmKind(
        "Maintenance window ignored",
        "warning",
        0,
        0,
        "/alarms/silences/",
        flaps=0,
        description="A stored maintenance window suppresses nothing, usually because the server does not know "
        "its time zone. Correct or delete it.",
    ),
    "notices.logs_not_delivered": AlarmKind(
        "Logs not delivered",
        "warning",
        300,
        0,
        "/log-servers/",
        description="The portal cannot send audit entries and events to the log server. They wait until it can.",
    ),
    "lists.not_updated": AlarmKind(
        "Block list not updated",
        "warning",
        0,
        0,
        "/lists/",
        flaps=0,
        description="A list could not be read, was empty, or lost more than half of its entries. Its previous version "
        "stays in force. The alarm closes with the next successful update.",
    ),
    "netbox.import_failed": AlarmKind(
        "NetBox import failed",
        "warning",
        0,
        0,
        "/config/netbox/{netbox_source}/",
        flaps=0,
        description="The latest scheduled import from a NetBox source failed and changed nothing. "
        "Fix the cause, and save the source to retry at once.",
    ),
    "automation.rule_failed": AlarmKind(
        "Automation rule did not run",
        "warning",
        0,
        0,
        "/automation/?rule={automation_rule}",
        flaps=0,
        silence_s=3600,
        description="A rule's action failed, or its hourly limit or loop protection stopped it. "
        "The alarm also closes when the rule succeeds or is saved.",
    ),
    "automation.unknown_placeholder": AlarmKind(
        "Unknown placeholder in a rule",
        "warning",
        0,
        0,
        "/automation/rules/{automation_rule}/",
        flaps=0,
        description="An enabled rule has a placeholder that is not a field of its event. The rule still runs, "
        "and its action receives the placeholder as literal text. Correct the rule.",
    ),
    "automation.undo_failed": AlarmKind(
        "Automatic undo failed",
        "warning",
        60,
        0,
        "/automation/",
        flaps=0,
        silence_s=3600,
        description="A rule could not undo its action, which may still be in effect. "
        "Fix the cause, then undo it on the page Automation.",
    ),
    "health.disk_filling": AlarmKind(
        "Portal disk nearly full",
        "critical",
        0,
        60,
        "/",
        flaps=0,
        silence_s=600,
        description="A disk of a portal server that holds its state, PostgreSQL or Valkey is over 90 % full. "
        "Free some space. The disk of a separate database server is not checked.",
    ),
    "health.backup_missing": AlarmKind(
        "No recent backup",
        "warning",
        0,
        0,
        "/",
        flaps=0,
        description="A server's latest nightly backup failed, or the newest backup is over 30 hours old. "
        "Fix the cause in the message; the server retries every hour.",
    ),
    "health.backlog": AlarmKind(
        "Portal is behind",
        "warning",
        60,
        60,
        "/",
        flaps=0,
        description="Events or summaries have waited for over a minute, or over 1,000 tasks are queued. "
        "Check the workers and the server's load.",
    ),
    "health.samples_dropped": AlarmKind(
        "Samples dropped",
        "warning",
        90,
        60,
        "/",
        flaps=0,
        silence_s=45,
        description="The portal keeps dropping fast samples: it is overloaded, a worker has stopped, or a device "
        "exceeds its quota. Update older agents, which always send fast samples.",
    ),
    "jobs.rows_failed": AlarmKind(
        "Periodic task failed",
        "warning",
        30,
        60,
        "/jobs/",
        description="A periodic task raised an error for at least one object; the other objects were processed. "
        "See the worker log.",
    ),
}
