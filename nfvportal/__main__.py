"""``python -m nfvportal``: the same as the ``nfvportal`` command."""

from nfvportal.cli import main

if __name__ == "__main__":
    main()
