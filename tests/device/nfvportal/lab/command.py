"""Runs the lab's command line."""

from io import StringIO

from django.core.management import call_command

from nfvportal.lab.client import LabClient


def lab_command(client: LabClient, *words: str) -> str:
    out = StringIO()
    call_command("lab", "--socket", str(client.socket_path), *words, stdout=out, stderr=StringIO())
    return out.getvalue()
