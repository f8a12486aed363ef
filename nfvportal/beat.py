"""The application of Celery beat: it sends names of tasks by the schedule, and starts without loading them or Django.

``python -m nfvportal.beat`` runs it; Celery's own command line would load a shell and all its other commands first.
"""

import argparse
import os

from nfvportal.celery import celery_make

app = celery_make(fixups=())


def main() -> None:
    """Wait for the gate to open, then send tasks until SIGTERM."""
    parser = argparse.ArgumentParser(description="Send the portal's periodic tasks.")
    parser.add_argument("--gate-fd", type=int, help="start when this pipe closes (the database is ready)")
    options = parser.parse_args()
    if options.gate_fd is not None:
        with os.fdopen(options.gate_fd, "rb") as gate:
            gate.read()
    app.Beat(loglevel="INFO").run()


if __name__ == "__main__":
    main()
