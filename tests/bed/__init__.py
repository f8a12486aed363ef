"""The test bed: a portal, real agents in private namespaces, and what scenarios do to them.

``CONTRIBUTING.md`` has an example, and says what each module holds.
"""
