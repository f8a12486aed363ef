"""Celery tasks of the lab: safe to run twice."""

from celery import shared_task

from nfvportal.testbed.demo import demo_reconcile


@shared_task(name="lab.demo")
def demo() -> None:
    """Adapt the demo's traffic, and continue its set-up."""
    demo_reconcile()
