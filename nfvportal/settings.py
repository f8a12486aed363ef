"""Django's settings; ``configuration.py`` says where their values come from."""

from ipaddress import ip_network
from pathlib import Path
from pkgutil import resolve_name
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

from django.core.exceptions import ImproperlyConfigured

from nfvportal import __version__
from nfvportal.common.layout import DEFAULT_APPS, IMPORT_ROOT, IS_CHECKOUT, RESOURCE_DIR
from nfvportal.environment import configuration
from nfvportal.environment.configuration import flag, number, setting
from nfvportal.environment.valkey_url import valkey_url_verified
from nfvportal.plugins import Setting
from nfvportal.plugins.discovery import installed_settings
from nfvportal.plugins.registry import registry
from nfvportal.portal.runtime.servers.storage.options import storage_entry

BASE_DIR = IMPORT_ROOT
PATHS = configuration.PATHS


def _database(url: str) -> dict[str, Any]:
    """Return Django's database settings for ``postgresql://user:password@host:port/name?host=/socket/dir``."""
    parts = urlsplit(url)
    query = {key: values[-1] for key, values in parse_qs(parts.query).items()}
    return {
        "ENGINE": "nfvportal.portal.runtime.servers.database",
        "NAME": unquote(parts.path.lstrip("/")) or "nfvportal",
        "USER": unquote(parts.username or query.pop("user", "")),
        "PASSWORD": unquote(parts.password or ""),
        "HOST": query.pop("host", parts.hostname or ""),
        "PORT": str(parts.port or query.pop("port", "")),
        # Threads of the web process keep their connection; health checks survive a restarted server.
        "CONN_MAX_AGE": 600,
        "CONN_HEALTH_CHECKS": True,
        "OPTIONS": {
            "connect_timeout": 5,
            # The kernel's defaults would wait for hours on a connection that the server dropped during a partition.
            "keepalives_idle": 5,
            "keepalives_interval": 2,
            "keepalives_count": 5,
            "tcp_user_timeout": 30_000,
            **query,
        },
    }


PROFILE = setting("NFV_PROFILE", "development")
PRODUCTION = PROFILE == "production"
DEBUG = flag("DEBUG", default=False)

SECRET_KEY = setting("SECRET_KEY")
FIELD_KEYS = [key for key in setting("FIELD_KEYS").split(",") if key]
# Commands that need no secret (up, install, lab, bench) run before the first start has written one.
# In production Django refuses to work with none.
if not (PRODUCTION or SECRET_KEY):
    SECRET_KEY = "development-only-" + "0" * 50
if not (PRODUCTION or FIELD_KEYS):
    FIELD_KEYS = ["MDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDA="]

PORT = int(setting("PORT", "8000"))
ALLOWED_HOSTS = setting("ALLOWED_HOSTS", "localhost,127.0.0.1,[::1],nfvportal").split(",")
PORTAL_ORIGINS = [origin for origin in setting("PORTAL_ORIGINS").split(",") if origin]
CSRF_TRUSTED_ORIGINS = PORTAL_ORIGINS
# What messages to people link to.
PORTAL_URL = setting(
    "PORTAL_URL", f"https://{ALLOWED_HOSTS[0]}" if PRODUCTION else f"http://{ALLOWED_HOSTS[0]}:{PORT}"
).rstrip("/")
# Internal networks that webhooks may go to, e.g. 10.1.2.0/24,192.0.2.7; the public internet they may always.
WEBHOOK_NETWORKS = [ip_network(text) for text in setting("WEBHOOK_NETWORKS").split(",") if text]
DOWNLOAD_PROXY = setting("DOWNLOAD_PROXY")
LAB_ENABLED = flag("LAB_ENABLED", default=False)
LAB_TOPOLOGY = setting("LAB_TOPOLOGY", "demo")
LAB_SOCKET = Path(setting("LAB_SOCKET", str(PATHS.run / "lab.sock")))
AGENTS_DIR = PATHS.state / "agents"

INSTALLED_APPS = [
    "nfvportal.portal.accounts.admin_config.PortalAdminConfig",
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "django.contrib.sessions",
    "django.contrib.messages",
    "django.contrib.staticfiles",
    "django.contrib.postgres",
    "allauth",
    "allauth.account",
    "allauth.socialaccount",
    "allauth.socialaccount.providers.openid_connect",
    "allauth.mfa",
    "channels",
    "rest_framework",
    "drf_spectacular",
    "drf_spectacular_sidecar",
    "nfvportal.server",
    "nfvportal.portal.runtime.servers",
    "nfvportal.portal.runtime.servers.storage",
    "nfvportal.portal.accounts",
    "nfvportal.portal.audit",
    "nfvportal.portal.events",
    "nfvportal.portal.interfaces",
    "nfvportal.portal.alarms",
    "nfvportal.portal.web.live",
    "nfvportal.portal.jobs",
    "nfvportal.portal.runtime.health",
    "nfvportal.portal.inventory",
    "nfvportal.portal.fleet",
    "nfvportal.portal.notices",
    "nfvportal.portal.config",
    "nfvportal.portal.config.changes",
    "nfvportal.portal.config.netbox",
    "nfvportal.portal.automation",
    "nfvportal.portal.lists",
    "nfvportal.server.lab",
    "nfvportal.portal.demo",
    "nfvportal.portal.overview",
    "nfvportal.server.bench",
    *(app.django_app for app in (*registry().apps.values(), *registry().dormant) if app.django_app),
]

MIDDLEWARE = [
    "nfvportal.portal.runtime.health.middleware.ProbeMiddleware",
    "django.middleware.security.SecurityMiddleware",
    "whitenoise.middleware.WhiteNoiseMiddleware",
    "nfvportal.portal.runtime.health.middleware.MetricsMiddleware",
    "nfvportal.portal.accounts.middleware.ContentSecurityPolicyMiddleware",
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.middleware.common.CommonMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware",
    "nfvportal.portal.accounts.second_factor.SecondFactorMiddleware",
    "nfvportal.portal.accounts.drafts.DraftMiddleware",
    "nfvportal.portal.audit.journal.OriginMiddleware",
    "allauth.account.middleware.AccountMiddleware",
    "django.middleware.clickjacking.XFrameOptionsMiddleware",
]

# One policy for every page: no inline script, nothing from elsewhere.
CONTENT_SECURITY_POLICY = {
    "default-src": "'self'",
    "script-src": "'self'",
    "style-src": "'self'",
    "img-src": "'self' data: blob:",
    "connect-src": "'self'",
    "object-src": "'none'",
    "base-uri": "'none'",
    "frame-ancestors": "'none'",
    "form-action": "'self'",
}

ROOT_URLCONF = "nfvportal.urls"
WSGI_APPLICATION = None
ASGI_APPLICATION = "nfvportal.asgi.application"
TEMPLATES = [
    {
        "BACKEND": "django.template.backends.django.DjangoTemplates",
        "DIRS": [RESOURCE_DIR / "templates"],
        "APP_DIRS": True,
        "OPTIONS": {
            "context_processors": [
                "django.template.context_processors.request",
                "django.contrib.auth.context_processors.auth",
                "django.contrib.messages.context_processors.messages",
                "nfvportal.portal.accounts.context.portal",
                "nfvportal.portal.alarms.views.navigation",
                "nfvportal.portal.runtime.health.views.room",
                "nfvportal.portal.runtime.health.kernel_builds.context",
            ],
        },
    },
]

DATABASE_URL = setting("DATABASE_URL", f"postgresql://nfvportal@/nfvportal?host={PATHS.run}")
try:
    VALKEY_URL = valkey_url_verified(setting("VALKEY_URL", f"unix://{PATHS.run}/valkey.sock"))
except ValueError as _error:
    raise ImproperlyConfigured(f"VALKEY_URL: {_error}") from None
DATABASES = {"default": _database(DATABASE_URL)}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"

CHANNEL_LAYERS = {
    "default": {
        "BACKEND": "channels_redis.pubsub.RedisPubSubChannelLayer",
        "CONFIG": {"hosts": [VALKEY_URL], "prefix": "nfvportal"},
    }
}
CACHES = {
    "default": {
        "BACKEND": "django.core.cache.backends.redis.RedisCache",
        "LOCATION": VALKEY_URL,
        "OPTIONS": {"pool_class": "nfvportal.portal.base.cache_pool.SharedPool"},
    }
}

CELERY_BROKER_URL = VALKEY_URL.replace("unix://", "redis+socket://", 1)

AUTHENTICATION_BACKENDS = [
    "django.contrib.auth.backends.ModelBackend",
    "nfvportal.portal.accounts.admin_rights.RoleRights",
]
AUTH_PASSWORD_VALIDATORS = [
    {"NAME": "django.contrib.auth.password_validation.UserAttributeSimilarityValidator"},
    {"NAME": "django.contrib.auth.password_validation.MinimumLengthValidator", "OPTIONS": {"min_length": 10}},
    {"NAME": "django.contrib.auth.password_validation.CommonPasswordValidator"},
    {"NAME": "nfvportal.portal.accounts.passwords.NewPasswordEndsAccess"},
]
LOGIN_URL = "login"
LOGIN_REDIRECT_URL = "overview"
LOGOUT_REDIRECT_URL = "login"

# Single sign-on by OpenID Connect: off without OIDC_URL. See docs/users.md.
OIDC_URL = setting("OIDC_URL")
OIDC_NAME = setting("OIDC_NAME", "single sign-on")
OIDC_SCOPES = setting("OIDC_SCOPES", "openid,profile,email")
OIDC_ROLE_CLAIM = setting("OIDC_ROLE_CLAIM")
OIDC_ROLES = setting("OIDC_ROLES", "viewer=viewer,operator=operator,admin=admin")
OIDC_DEFAULT_ROLE = setting("OIDC_DEFAULT_ROLE")
SOCIALACCOUNT_PROVIDERS = {
    "openid_connect": {
        "OAUTH_PKCE_ENABLED": True,
        "APPS": [
            {
                "provider_id": "sso",
                "name": OIDC_NAME,
                "client_id": setting("OIDC_CLIENT_ID"),
                "secret": setting("OIDC_CLIENT_SECRET"),
                "settings": {
                    "server_url": OIDC_URL,
                    "scope": sorted({"openid", *OIDC_SCOPES.replace(",", " ").split()}),
                },
            }
        ]
        if OIDC_URL
        else [],
    }
}
ACCOUNT_ADAPTER = "nfvportal.portal.accounts.adapters.PeopleAdapter"
ACCOUNT_EMAIL_VERIFICATION = "none"
ACCOUNT_SIGNUP_FIELDS = ["username*", "password1*"]
SOCIALACCOUNT_ADAPTER = "nfvportal.portal.accounts.adapters.SingleSignOnAdapter"
SOCIALACCOUNT_LOGIN_ON_GET = True  # a form that leads to the provider would break our own policy for forms
MFA_ADAPTER = "nfvportal.portal.accounts.adapters.SecondFactorAdapter"
MFA_ALLOW_UNVERIFIED_EMAIL = True
MFA_TOTP_ISSUER = "nfvportal"
MFA_TOTP_TOLERANCE = 1  # 30 s: telephones' clocks differ

LANGUAGE_CODE = "en"
TIME_ZONE = "UTC"
USE_I18N = False
USE_TZ = True

STATIC_URL = "/static/"
STATICFILES_DIRS = [
    RESOURCE_DIR / "static",
    *([("vendor", BASE_DIR / "node_modules")] if IS_CHECKOUT else []),
]
STORAGES = {
    "default": storage_entry(setting("FILE_STORAGE", "auto"), setting("FILE_STORAGE_OPTIONS")),
    "staticfiles": {"BACKEND": "django.contrib.staticfiles.storage.StaticFilesStorage"},
}
# Served straight from where they are: there is no copy that an update could forget.
WHITENOISE_USE_FINDERS = True
# Otherwise each client of a test would look through all files first: 90 ms for each of a thousand.
WHITENOISE_AUTOREFRESH = DEBUG or PROFILE == "test"

REST_FRAMEWORK = {
    "DEFAULT_AUTHENTICATION_CLASSES": [
        "nfvportal.portal.web.rest.authentication.BearerAuthentication",
        "nfvportal.portal.web.rest.authentication.StrictSessionAuthentication",
    ],
    "DEFAULT_PERMISSION_CLASSES": ["nfvportal.portal.web.rest.permissions.ViewerReadsOperatorWrites"],
    "DEFAULT_SCHEMA_CLASS": "drf_spectacular.openapi.AutoSchema",
    "DEFAULT_PAGINATION_CLASS": "nfvportal.portal.web.rest.pagination.KeysetPagination",
    "EXCEPTION_HANDLER": "nfvportal.portal.web.rest.problems.problem_handler",
    "DEFAULT_RENDERER_CLASSES": ["rest_framework.renderers.JSONRenderer"],
    "DEFAULT_PARSER_CLASSES": ["nfvportal.portal.web.rest.parsers.BoundedJSONParser"],
    "PAGE_SIZE": 50,
    # ``format`` is a parameter of exports, not another way to say Accept.
    "URL_FORMAT_OVERRIDE": None,
}
SPECTACULAR_SETTINGS = {
    "TITLE": "nfvportal",
    "DESCRIPTION": "REST API for inventory, alarms, notifications, jobs, the lab and the enabled apps.",
    "VERSION": __version__,
    "SCHEMA_PATH_PREFIX": "/api/v1",
    "SERVE_INCLUDE_SCHEMA": False,
    "SWAGGER_UI_DIST": "SIDECAR",
    "SWAGGER_UI_FAVICON_HREF": "SIDECAR",
    "REDOC_DIST": "SIDECAR",
    "COMPONENT_SPLIT_REQUEST": True,
    "ENUM_NAME_OVERRIDES": registry().api_enums,
    "POSTPROCESSING_HOOKS": [
        "drf_spectacular.hooks.postprocess_schema_enums",
        "nfvportal.portal.interfaces.api.openapi.describe_interfaces",
    ],
}

MAX_UPLOAD_BYTES = 10 * 1024 * 1024
DATA_UPLOAD_MAX_NUMBER_FIELDS = 3000  # rows of a form have an input for each cell
DATA_UPLOAD_MAX_MEMORY_SIZE = MAX_UPLOAD_BYTES

SECURE_CONTENT_TYPE_NOSNIFF = True
SECURE_REFERRER_POLICY = "same-origin"
X_FRAME_OPTIONS = "DENY"
SESSION_COOKIE_HTTPONLY = True
SESSION_COOKIE_SAMESITE = "Lax"
# Two portals on one host (a test run beside a running one) must not log each other out.
SESSION_COOKIE_NAME = f"nfvportal_session_{PORT}"
CSRF_COOKIE_NAME = f"nfvportal_csrf_{PORT}"
if PRODUCTION:
    SECURE_SSL_REDIRECT = True
    SECURE_HSTS_SECONDS = 31_536_000
    SECURE_HSTS_INCLUDE_SUBDOMAINS = True
    SECURE_HSTS_PRELOAD = True
    SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")
    SESSION_COOKIE_SECURE = True
    CSRF_COOKIE_SECURE = True

LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "formatters": {"line": {"format": "%(asctime)s %(levelname)s %(name)s %(message)s"}},
    "filters": {"outages": {"()": "nfvportal.portal.runtime.health.outages.OutageFilter"}},
    "handlers": {"console": {"class": "logging.StreamHandler", "formatter": "line", "filters": ["outages"]}},
    "root": {"handlers": ["console"], "level": setting("LOG_LEVEL", "INFO")},
    "loggers": {
        "django.request": {"level": "ERROR"},
        # A line per task would bury everything else: telemetry alone is tens of tasks a second.
        "celery.worker.strategy": {"level": "WARNING"},
        "celery.app.trace": {"level": "WARNING"},
    },
}


def _app_setting(name: str, declared: Setting) -> object:
    if name in globals():
        raise ImproperlyConfigured(f"An app declares the setting {name}, which belongs to the portal")
    if isinstance(declared.default, bool):
        return flag(name, declared.default)
    if isinstance(declared.default, str):
        return setting(name, declared.default, resolve_name(declared.check) if declared.check else None)
    return number(name, declared.default)


globals().update({name: _app_setting(name, declared) for name, declared in registry().settings.items()})
# Keep this last: a key in settings.json is known if the code above has read it.
configuration.reject_unknown(
    [name for app in registry().apps.values() if app.name not in DEFAULT_APPS for name in app.settings],
    installed_settings,
)
