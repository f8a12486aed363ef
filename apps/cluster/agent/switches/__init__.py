"""The roles of the control network's switches: route protection, fallback routing and P4."""
