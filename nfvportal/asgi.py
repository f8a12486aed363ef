"""ASGI entry: websockets by Channels, HTTP by Django's WSGI handler in a pool of threads.

The WSGI handler keeps one psycopg2 connection per thread; Django's own ASGI handler would open a new one for
every request.
"""

import os

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "nfvportal.settings")

from a2wsgi import WSGIMiddleware
from channels.routing import ProtocolTypeRouter, URLRouter
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.wsgi import get_wsgi_application

_wsgi = get_wsgi_application()
if not (settings.FIELD_KEYS and settings.SECRET_KEY):
    raise ImproperlyConfigured(
        "production needs SECRET_KEY and FIELD_KEYS: run nfvportal install, or set both"
    )

from nfvportal.portal.web.rest.bodies import PromptBodies  # noqa: E402  # after django.setup(): consumers import models
from nfvportal.routing import websocket_urlpatterns  # noqa: E402  # as above

HTTP_THREADS = 10

application = ProtocolTypeRouter(
    {
        # Its types are stricter than what it takes.
        "http": PromptBodies(WSGIMiddleware(_wsgi, workers=HTTP_THREADS)),  # type: ignore[arg-type]
        "websocket": URLRouter(websocket_urlpatterns),  # type: ignore[arg-type]  # path() makes them
    }
)
