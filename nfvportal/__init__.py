"""nfvportal: the core that the apps plug into. Imports only the aliases, so that engines stay light."""

import sys

from nfvportal.aliases import AliasImporter

__version__ = "0.13.0"

sys.meta_path.insert(0, AliasImporter())
