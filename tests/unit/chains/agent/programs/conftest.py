"""A programs folder for each test."""

from tests.unit.chains.agent.programs.installing import folder as folder
