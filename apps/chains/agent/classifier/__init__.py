"""The classifier: its role, matching, neighbours, attachment point and flow offload."""
