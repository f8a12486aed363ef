"""Websocket routes."""

from channels.auth import AuthMiddlewareStack
from django.urls import path

from nfvportal.portal.fleet.consumers import AgentConsumer
from nfvportal.portal.web.live.consumers import LiveConsumer

websocket_urlpatterns = [
    path("ws/live/", AuthMiddlewareStack(LiveConsumer.as_asgi())),  # type: ignore[arg-type]  # for URLRouter, which calls them as ASGI does
    path("ws/agent/", AgentConsumer.as_asgi()),  # type: ignore[arg-type]  # as above
]
