"""Which of the portal's services get the processor first."""

from nfvportal.server.installation import Server, files_of


def test_agents_and_alarms_are_preferred_to_the_other_services():
    files = files_of(Server("portal.example.net", {}))
    preferred = {path.name: text for path, text in files.items() if "CPUWeight=" in text}
    assert "nfvportal-fleet@.service" in preferred
    assert all("Slice=system.slice\n" in text for text in preferred.values())
