"""Celery tasks of the lab: safe to run twice."""

from celery import shared_task
from django.db.models import Expression

from nfvportal.portal.base.work import Work
from nfvportal.portal.demo.demo import demo_reconcile, is_demo


@shared_task(name="lab.demo")
def demo() -> None:
    """Adapt the demo's traffic, and continue its set-up."""
    demo_reconcile()


def demo_work(_now: Expression) -> Work:
    """Only the demo has work."""
    return [is_demo]
