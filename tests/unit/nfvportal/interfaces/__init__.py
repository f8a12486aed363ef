"""Tests of events, queries and actions."""
