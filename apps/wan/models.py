"""Django finds the tables of each feature here."""

import apps.wan.bonding.portal.models
import apps.wan.diagnostics.portal.models
import apps.wan.direct.portal.models
import apps.wan.dynamic_dns.portal.models
import apps.wan.history.portal.models
import apps.wan.internet.portal.models
import apps.wan.ipsec.portal.models
import apps.wan.lan.portal.models
import apps.wan.pairs.portal.models
import apps.wan.remote.portal.models
import apps.wan.reservations.portal.models
import apps.wan.routing.portal.models
import apps.wan.standby.portal.models
import apps.wan.uplinks.portal.models  # noqa: F401
