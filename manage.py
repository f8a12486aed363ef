#!/usr/bin/env python3
"""The ``nfvportal`` command, for a checkout."""

from nfvportal.cli import main

if __name__ == "__main__":
    main()
