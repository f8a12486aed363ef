"""A firewall rule for the ports of ``mirror``, and the explanation of a packet."""

OPEN, CLOSED = "8080", "8023"
DENY = {"action": "deny", "proto": "tcp", "dst_port": [int(CLOSED)]}


def explain(operator, site, source, destination, port):
    """Return the verdict of the site's one device, and the subject of each kind of step."""
    packet = {"source": source, "destination": destination, "protocol": "tcp", "destination_port": int(port)}
    body = operator.post("interfaces/queries/inventory.explain_packet/", {"site": site, **packet})
    (entry,) = body["devices"]
    return entry["error"] or entry["verdict"], {step["kind"]: step["subject"] for step in entry["steps"]}
