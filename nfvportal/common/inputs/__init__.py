"""Readers for what users supply: text files, tables, documents and single values.

The package does not import Django, and imports third-party libraries only when they are needed, because the agent
uses it too. Every reader raises ``InvalidInputError`` with the file, line, field and cause.
"""
