"""Spreads whole flows over the links of a site pair."""
