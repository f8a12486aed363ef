"""Edit pages, previews, reverts and staged changes, for the objects of every configuration section."""
