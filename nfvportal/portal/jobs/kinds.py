"""The kinds of job of the core and the enabled apps."""

from nfvportal.plugins.registry import registry

JOB_KINDS = registry().jobs
