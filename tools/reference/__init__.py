"""Generates the pages of ``docs/reference/`` that describe the code: ``make docs``.

It lives outside ``nfvportal/`` because it documents the built-in apps by name.
"""
