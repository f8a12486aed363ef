"""The manual: the Markdown files of ``docs/``, served by the portal so that they need no Internet access."""
