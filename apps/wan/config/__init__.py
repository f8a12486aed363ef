"""Configuration sections, from which the edit pages follow too."""
