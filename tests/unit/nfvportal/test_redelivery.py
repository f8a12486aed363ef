"""A message that no worker renews goes back to its queue."""

import time

import pytest

from nfvportal.celery import app
from nfvportal.portal.base.broker import VISIBILITY_TIMEOUT_S, skip_empty_redelivery

OWN_KEYS = {"unacked_index_key": "test-unacked-index", "unacked_mutex_key": "test-unacked-mutex"}


@pytest.mark.django_db
@pytest.mark.parametrize(("age_s", "count"), [(0, 0), (VISIBILITY_TIMEOUT_S + 1, 1)])
def test_only_an_overdue_message_is_redelivered(age_s, count):
    with app.connection(transport_options=OWN_KEYS) as broker, broker.SimpleQueue("test-redelivery") as queue:
        channel = queue.channel
        skip_empty_redelivery(channel)
        queue.put("task")
        message = queue.get_nowait()
        channel.client.zadd(channel.unacked_index_key, {message.delivery_tag: time.time() - age_s})
        channel.qos.restore_visible(interval=1)
        message.ack()
        assert queue.clear() == count
