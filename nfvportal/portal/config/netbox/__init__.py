"""Imports sites, devices, interfaces and circuits from NetBox through the configuration engine."""
