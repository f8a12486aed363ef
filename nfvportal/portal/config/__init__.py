"""Configuration as code: export, diff and apply of everything that an operator configures."""
