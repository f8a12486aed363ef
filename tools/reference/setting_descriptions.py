"""The description of each setting of the core. Apps describe theirs in their manifests."""

from typing import Final, NamedTuple


class Described(NamedTuple):
    """Markdown for one setting. ``default`` is given only where the code's default is not a literal."""

    meaning: str
    default: str = ""


# Section of the page -> settings that the code reads with ``setting`` or ``flag``.
STORED: Final = {
    "Portal": {
        "NFV_PROFILE": Described(
            "`development`, `test` or `production`. Production enforces HTTPS and secure cookies, and does not start "
            "without keys. `nfvportal install` selects it."
        ),
        "NFV_APPS": Described(
            "The enabled apps, in the order of the navigation. See [Plugins](../plugins.md).",
            "`wan,chains,mptcp,cluster,slices`",
        ),
        "ALLOWED_HOSTS": Described(
            "Host names under which the portal responds. `nfvportal install` puts the portal's DNS name first."
        ),
        "PORTAL_URL": Described(
            "Base URL of the links in notifications.",
            "`https://` and the first allowed host; outside production, `http://` and `PORT`",
        ),
        "PORTAL_ORIGINS": Described(
            "Further origins, such as `https://noc.example.net`, from which browsers may submit forms and open the "
            "live stream. Needed behind a proxy that changes the `Host` header."
        ),
        "PORT": Described(
            "Port of `nfvportal up`, which reads it from the environment only. It is also part of the cookie names. "
            "A production server always uses [port 443](ports.md)."
        ),
        "WEBHOOK_NETWORKS": Described(
            "Private or loopback networks that webhooks and downloads may reach, such as `10.1.2.0/24,192.0.2.7`. Public "
            "addresses are always allowed."
        ),
        "DOWNLOAD_PROXY": Described(
            "HTTP proxy for rule sets and block lists, such as `http://USER:PASSWORD@proxy.example:3128`. Internal hosts and those in "
            "`no_proxy` are reached directly.",
            "`https_proxy` or `http_proxy` in the environment",
        ),
        "LOG_LEVEL": Described("`DEBUG`, `INFO`, `WARNING` or `ERROR`."),
        "DEBUG": Described("Django's debug mode. Error pages then expose code and settings."),
    },
    "Storage and keys": {
        "DATABASE_URL": Described(
            "`postgresql://USER:PASSWORD@HOST:PORT/NAME`. Query parameters, such as `sslmode`, go to libpq. "
            "`nfvportal up` reads it from the environment only.",
            "the PostgreSQL that `nfvportal up` starts",
        ),
        "VALKEY_URL": Described(
            "Valkey or Redis, for tasks and live updates: `redis://HOST:PORT/0`, `unix://PATH`, or "
            "`rediss://HOST:PORT/0` for [verified TLS](../install.md#use-an-external-database). "
            "`nfvportal up` reads it from the environment only.",
            "the Valkey that `nfvportal up` starts",
        ),
        "FILE_STORAGE": Described(
            "[Where uploaded files are kept](../servers.md#uploaded-files): `auto`, `local`, `database`, `s3`, or "
            "the dotted name of a Django storage class."
        ),
        "FILE_STORAGE_OPTIONS": Described(
            'Options of that storage, as a JSON object such as `{"bucket_name": "captures"}`.'
        ),
        "SECRET_KEY": Described(
            "Signs sessions. Changing it logs out all users. With several servers, see "
            "[Change the keys](../servers.md#change-the-keys).",
            "generated, in `secrets.json`",
        ),
        "FIELD_KEYS": Described(
            "Fernet keys for secrets in the database. The first encrypts and all decrypt, so put a new key first "
            "and keep the old ones. Unless the database is the built-in one, the portal does not start without a key "
            "that it has used; see [Change the keys](../servers.md#change-the-keys).",
            "generated, in `secrets.json`",
        ),
    },
    "Single sign-on": {
        "OIDC_URL": Described(
            "Issuer URL of the OpenID Connect provider. Setting it enables "
            "[single sign-on](../users.md#set-up-single-sign-on)."
        ),
        "OIDC_CLIENT_ID": Described("The portal's client ID at the provider."),
        "OIDC_CLIENT_SECRET": Described("The secret of that client."),
        "OIDC_NAME": Described("Name of the provider on the login page."),
        "OIDC_SCOPES": Described("Scopes to request. For Okta, add `groups`."),
        "OIDC_ROLE_CLAIM": Described(
            "Claim that lists the user's groups, such as `groups` or `realm_access.roles`. "
            "If set, each login updates the user's role."
        ),
        "OIDC_ROLES": Described("Pairs of `group=role`."),
        "OIDC_DEFAULT_ROLE": Described(
            "Role of users without a matching group: `member`, `viewer`, `operator` or `admin`."
        ),
    },
    "Lab": {
        "LAB_ENABLED": Described(
            "Run the [lab](../lab.md), like `nfvportal up --lab`. `make run` enables it unless it is `0`."
        ),
        "LAB_TOPOLOGY": Described(
            "The topologies that the lab runs, joined by `+`. `nfvportal up` overrides it: use `--topology`."
        ),
        "LAB_SOCKET": Described(
            "Control socket of the lab. `nfvportal up` overrides it.", "`lab.sock` in `NFV_RUN_DIR`"
        ),
    },
}

# Variables that the portal reads from the environment only.
PORTAL_ENVIRONMENT: Final = {
    "NFV_STATE_DIR": Described(
        "Data directory of `nfvportal up` and of the commands that use that portal. `nfvportal install` accepts "
        "only the default.",
        "[by type of installation](../install.md#data-directory)",
    ),
    "NFV_RUN_DIR": Described(
        "Directory for Unix sockets. Keep its path below 70 bytes.",
        "`run/` in the data directory; a temporary directory if that path is too long",
    ),
    "NFV_CACHE_DIR": Described(
        "Directory for JIT-compiled kernels. Agents read it too.",
        "[by type of installation](../install.md#data-directory)",
    ),
    "NUMBA_CACHE_DIR": Described(
        "If `NFV_CACHE_DIR` is not set, kernels go to `nfvportal/` in this directory. Agents read it too."
    ),
    "XDG_DATA_HOME": Described("Parent of a user's data directory.", "`~/.local/share`"),
    "XDG_CACHE_HOME": Described("Parent of a user's kernel directory. Agents read it too.", "`~/.cache`"),
    "HOST_ADDRESS": Described("Address on which `nfvportal up` listens, like `--host`.", "`127.0.0.1`"),
    "NFV_SYSTEM_SERVICES": Described(
        "With `1`, `nfvportal up` runs the system's PostgreSQL and Valkey programs instead of the bundled ones."
    ),
    "NFV_CHECK_PASSWORD": Described(
        "Password of `admin`, for `nfvportal up --check` on an existing data directory."
    ),
}

# Variables that the enrolment script or the agent reads.
AGENT_ENVIRONMENT: Final = {
    "NFV_AGENT_FOLDER": Described(
        "Where the enrolment script installs the agent, its token and its state. Set it in the root shell that runs "
        "the script; `sudo` does not pass it on.",
        "`/opt/nfvportal-agent`",
    ),
    "NFV_CHECK_BOUNDS": Described(
        "For developers: `1` puts inaccessible pages around the packet plane's shared memory, so that an overrun crashes."
    ),
    "NFV_PROGRAMS_FOLDER": Described(
        "Where the agent finds [program manifests](../chains/programs.md) and Suricata's rule files. Set it in the "
        "agent's service.",
        "`/etc/nfvportal/programs`",
    ),
}

# Read by the code, but not settings of this product.
SYSTEM_VARIABLES: Final = frozenset({"PATH", "HOME", "PGOPTIONS"})
