"""Pure: decoders of captures and samples, and the association of subflows."""

KERNEL_SET = "apps.mptcp.engine.warming"
