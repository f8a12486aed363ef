"""Tests of automation rules."""
