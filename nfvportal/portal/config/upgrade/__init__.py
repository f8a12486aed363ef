"""Gives stored objects the safe values of a new release, as one change that can be reverted."""
