"""What users do with chains, for the search."""

from nfvportal.plugins import Task, UserRole

ADMIN, OPERATOR = UserRole.ADMIN, UserRole.OPERATOR

TASKS = (
    Task(
        "Block websites",
        "/chains/tasks/block-websites/",
        "URL filter web site content domain name guests staff deny blocklist blacklist HTTPS",
        ADMIN,
    ),
    Task("Unblock websites", "/sites/?tab=security", "allow URL filter web site domain name remove", ADMIN),
    Task(
        "Change or turn off a protection",
        "/sites/?tab=security",
        "disable stop web filter intrusion prevention",
        ADMIN,
    ),
    Task(
        "Turn on intrusion prevention",
        "/chains/tasks/intrusion-prevention/",
        "enable IPS IDS Suricata detection threat protect branch attack signatures malware",
        ADMIN,
    ),
    Task(
        "Create a chain",
        "/chains/new/",
        "add new service network function NF firewall load balancer",
        OPERATOR,
    ),
    Task("Edit a chain", "/chains/", "change apply deploy network function NF firewall rules", OPERATOR),
    Task("Add an attachment point", "/chains/classifiers/add/", "new classifier steer traffic chain", ADMIN),
    Task("Add a chain server", "/chains/servers/add/", "new network function NF host", ADMIN),
    Task("Add an appliance", "/chains/appliances/add/", "new virtual machine VM container VNF chain", ADMIN),
    Task("Add a rule set", "/chains/suricata/rule-sets/add/", "upload update Suricata IPS signatures", ADMIN),
    Task(
        "Disable a signature",
        "/chains/suricata/overrides/add/",
        "override suppress false positive Suricata IPS rule sid alert",
        OPERATOR,
    ),
)
