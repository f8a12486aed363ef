"""The built-in apps."""

import nfvportal  # noqa: F401  # makes their former module paths work
