"""Configuration sections of ``chains``: NF types, attachment points, and chains with whether they are deployed."""

from collections.abc import Collection, Iterator, Sequence
from copy import copy
from functools import cached_property
from typing import Any

from django.db.models import Q, QuerySet
from rest_framework import serializers

from apps.chains.api.appliance_views import ApplianceSerializer
from apps.chains.api.attachment_views import AttachmentPointSerializer
from apps.chains.api.rule_set_views import RuleSetSerializer, SignatureOverrideSerializer
from apps.chains.api.serializers import ChainBodySerializer, NfTypeBodySerializer
from apps.chains.coverage import bridging_conflict
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.formats.definition import Definition, KnownType, definition_parse, with_defaults
from apps.chains.mapping import declared_profile, definition_of, known_types
from apps.chains.models import (
    Appliance,
    AttachmentMode,
    AttachmentPoint,
    Chain,
    Deployment,
    NfType,
    RuleSet,
)
from apps.chains.seeds import builtin_types
from apps.chains.selectors.appliances import deployments_using
from apps.chains.selectors.nf_lines import nf_lines, schemas_by_type
from apps.chains.services.appliances import appliance_delete, appliance_save, default_type_fields
from apps.chains.services.attachments import attachment_delete, attachment_needs, attachment_save
from apps.chains.services.chains import chain_create, chain_delete, chain_update
from apps.chains.services.deployment_requests import (
    are_devices_connected,
    awaits_types,
    chains_with_state,
    deployment_request,
    deployment_state,
)
from apps.chains.services.deployments import ChainBusyError, removal_begin, removal_finish
from apps.chains.services.nf_types import (
    declared_fields,
    is_discovered,
    nf_type_create,
    nf_type_delete,
    nf_type_edited,
    nf_type_parse,
    nf_type_update,
)
from apps.chains.services.rule_sets import (
    host_of,
    override_delete,
    override_save,
    rule_set_delete,
    rule_set_save,
)
from apps.chains.services.setting_alarms import LIVE, naming_networks
from apps.chains.specs import CLASSIFIER_ROLE
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import parse_flag
from nfvportal.portal.accounts.access import Role
from nfvportal.portal.accounts.sealing import SECRET
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.schema import object_schema
from nfvportal.portal.config.section import Data, Edit, FieldPath, Section, Services
from nfvportal.portal.inventory.kernel_needs import kernel_warnings
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.services import with_fields
from nfvportal.portal.web.pages.form_layout import Step
from nfvportal.sdk.nf_parameters import Schema

NOTE = "configuration"


class NfTypes(Section):
    """Custom NF types, and changes to built-in ones."""

    serializer = NfTypeBodySerializer
    audit = "chains.nf_type_{}"
    key = ("slug",)
    reads, writes = Role.VIEWER, Role.OPERATOR
    title = "NF type"
    editor = "/chains/catalogue/"

    def rows(self) -> QuerySet[NfType]:
        """Return all types."""
        return NfType.objects.all()

    def is_exported(self, row: NfType) -> bool:
        """Leave out the types that are as shipped, or as servers reported them."""
        if kind := self._appliance_kinds.get(row.slug):  # its instances create it again
            return nf_type_edited(row) != default_type_fields(row.slug, kind)
        if is_discovered(row):
            return nf_type_edited(row) != declared_fields(row.slug, row.declaration)
        return not row.is_builtin or nf_type_edited(row) != {
            "slug": row.slug,
            **builtin_types().get(row.slug, {}),
        }

    def represent(self, row: NfType) -> Data:
        """Return the editable fields."""
        return nf_type_edited(row)

    def validate(self, row: NfType | None, data: Data) -> Data:
        """Check the fields as REST does."""
        return nf_type_parse(data, is_partial=row is not None)

    def expand(self, row: NfType | None, data: Data) -> Data:
        """Ignore a profile that the type's code does not declare, as in an export from before an upgrade."""
        if (
            row is None
            or "profile" not in data
            or data.get("implementation", row.implementation) != row.implementation
        ):
            return data
        if declared_profile(row) not in (None, self.validate(row, {"profile": data["profile"]})["profile"]):
            self.warnings.append(f"{row.slug} keeps the action profile that its code declares")
            return {name: value for name, value in data.items() if name != "profile"}
        return data

    def save(self, row: NfType | None, fields: Data) -> NfType:
        """Create the type, or save a new version of it."""
        if row is None:
            return nf_type_create(fields=fields, actor=self.actor)
        return nf_type_update(slug=row.slug, fields=fields, actor=self.actor)

    def is_prunable(self, row: NfType) -> bool:
        """Built-in types, and those of appliances or that servers have reported, are never deleted."""
        return not row.is_builtin and not is_discovered(row) and row.slug not in self._appliance_kinds

    @cached_property
    def _appliance_kinds(self) -> dict[str, str]:
        return dict(Appliance.objects.values_list("nf_type", "kind"))

    def delete(self, row: NfType) -> None:
        """Delete a type that no chain uses."""
        nf_type_delete(slug=row.slug, actor=self.actor)

    def page_of(self, row: NfType) -> str:
        """Return the catalogue."""
        return self.editor


class AttachmentPoints(Section):
    """The interfaces and options of classifiers."""

    serializer = AttachmentPointSerializer
    services = Services(attachment_save, attachment_delete)
    audit = "chains.attachment_{}"
    key = ("device",)
    key_lookup = "device__name"
    reads = Role.VIEWER
    site_paths = ("device__site",)
    bulk_path = "device__site"
    individual = ("variables",)
    address_fields = ("variables", "server_prefixes")
    manual = "chains/guide.md#add-the-attachment-point"
    fixed = ("device",)
    form = "apps.chains.forms:AttachmentSectionForm"
    port_fields = ("lan_interface", "wan_interface", "other_interfaces")
    steps = (
        Step("Interfaces", ["device", "mode", "lan_interface", "wan_interface"]),
        Step("Networks", ["covers_all_networks", "skipped_networks", "other_interfaces"]),
        Step(
            "Options",
            ["on_failure", "server_prefixes", "propagates_link_state", "offloads_flows", "variables"],
        ),
    )

    def is_exported(self, row: AttachmentPoint) -> bool:
        """Leave out the settings of a device that is no classifier any more."""
        return CLASSIFIER_ROLE in row.device.roles

    def save(self, row: AttachmentPoint | None, fields: Data) -> AttachmentPoint:
        """Create or change an attachment point."""
        before = attachment_needs(vars(row)) if row else []
        point = attachment_save(point=row or AttachmentPoint(), fields=fields, actor=self.actor)
        added = [need for need in attachment_needs(vars(point)) if need not in before]
        self.warnings += kernel_warnings([point.device], added)
        return point

    def save_from_file(self, row: AttachmentPoint | None, fields: Data) -> AttachmentPoint:
        """Route a gateway's own ports, which the files of releases up to 0.11 may ask to bridge."""
        wanted = with_fields(copy(row) if row else AttachmentPoint(), fields)
        if fields.get("mode") and (use := bridging_conflict(wanted)):
            self.warnings.append(f"{wanted.device.name} is routed, not transparent: {use.port} {use.purpose}")
            fields = {**fields, "mode": AttachmentMode.ROUTED.value, "propagates_link_state": False}
        return self.save(row, fields)

    def follow_rename(self, section: str, old: Data, name: str) -> Iterator[Edit]:
        """A renamed network skips the chains only if it did before."""
        for row in self.rows().filter(device__name=old["gateway"]) if section == "wan.networks" else ():
            skipped = [
                name.lower() if each == old["name"] else each
                for each in row.skipped_networks
                if each != name.lower()
            ]
            if skipped != row.skipped_networks and name.lower() != old["name"]:
                yield Edit(
                    self.name,
                    row.pk,
                    {"skipped_networks": skipped},
                    {"skipped_networks": row.skipped_networks},
                )


class Appliances(Section):
    """Virtual machines, containers and boxes that chains use, by a chain server's interfaces to them."""

    serializer = ApplianceSerializer
    audit = "chains.appliance_{}"
    reads = Role.VIEWER
    site_paths = ("device__site",)
    manual = "chains/appliances.md"
    port_fields = ("lan_interface", "wan_interface")
    labels = {"device": "Chain server"}
    steps = (
        Step("Appliance", ["name", "kind", "nf_type", "is_draining"]),
        Step("Interfaces", ["device", "lan_interface", "wan_interface"]),
        Step("Health probe", ["probe", "probe_source", "probe_destination", "probe_port", "probe_gateway"]),
    )

    def save(self, row: Appliance | None, fields: Data) -> Appliance:
        """Create or change an instance."""
        saved = appliance_save(row=row or Appliance(), fields=fields, actor=self.actor)
        self._warn_of_chains(*self.rows().filter(nf_type=saved.nf_type, device=saved.device_id))
        return saved

    def delete(self, row: Appliance) -> None:
        """Delete one that is not the last of a deployed chain."""
        self._warn_of_chains(row)
        appliance_delete(row=row, actor=self.actor)

    def _warn_of_chains(self, *rows: Appliance) -> None:
        for name in sorted({one.chain.name for one in deployments_using(*rows)}):
            self.warnings.append(f"this takes effect when you plan and apply the chain {name} again")

    def page_of(self, row: Appliance) -> str:
        """Return the page of appliances."""
        return "/chains/appliances/all/"


class RuleSets(Section):
    """Suricata rule sets: their sources and rollout settings. Uploaded rules are not configuration."""

    serializer = RuleSetSerializer
    services = Services(rule_set_save, rule_set_delete)
    audit = "chains.rule_set_{}"
    unrecorded = ("url",)
    manual = "chains/suricata.md"
    loses = "versions and uploaded rules"

    def page_of(self, row: Any) -> str:
        """Return the page of rule sets."""
        return "/chains/suricata/rule-sets/"

    def audit_values(self, row: RuleSet) -> Data:
        """Show the part of the URL that is no secret."""
        return {"url": host_of(row.url)}


class SignatureOverrides(Section):
    """Suricata signatures that are disabled, or that alert or drop contrary to their rules."""

    serializer = SignatureOverrideSerializer
    services = Services(override_save, override_delete)
    audit = "chains.signature_override_{}"
    key = ("chain", "sid")
    reads, writes = Role.VIEWER, Role.OPERATOR
    manual = "chains/suricata.md"

    def page_of(self, row: Any) -> str:
        """Return the page of rule sets."""
        return "/chains/suricata/rule-sets/"


class ChainConfigSerializer(ChainBodySerializer):
    """The definition of a chain, and whether it is deployed."""

    deployed = serializers.BooleanField(
        required=False,
        help_text="true: plan and apply the chain when it is created or changed. false: undeploy it. "
        "If omitted, the devices are left as they are.",
    )


class Chains(Section):
    """Service function chains."""

    serializer = ChainConfigSerializer
    reads, writes = Role.VIEWER, Role.OPERATOR
    editor = "/chains/new/"
    loses = "versions, plans and measurements"
    labels = {
        "nfs": "Network functions",
        "match": "Traffic",
        "rate_pps": "Planned rate",
        "packet_bytes": "Packet size in bytes",
        "slo_p99_ms": "Latency target, p99",
        "replan": "Replanning",
        "attachment": "Attachment point",
        "skips": "Skips the chains",
        "live_version": "Live version",
    }
    address_fields = ("match", "nfs")
    learned = ("deployed",)

    def rows(self) -> QuerySet[Chain]:
        """Return all chains but the managed ones, which follow from their owners' configuration."""
        return chains_with_state().filter(managed=None)

    def represent(self, row: Chain) -> Data:
        """Return the latest version. A chain also counts as deployed while an earlier version is live."""
        data: Data = {**definition_of(row), "deployed": deployment_state(row) is not False}
        return {name: data[name] for name in self.fields}

    def is_secret(self, path: FieldPath) -> bool:
        """NF settings are secret by their name, as in the database."""
        return len(path) > 3 and path[2] == "params" and SECRET.search(str(path[-1])) is not None

    def item_lines(self, name: str, items: Sequence[Any]) -> list[str]:
        """Compare NFs setting by setting."""
        return [line for nf in items if name == "nfs" and nf for line in nf_lines(self, nf, self._schemas)]

    @cached_property
    def _schemas(self) -> dict[str, Schema]:
        return schemas_by_type()

    def may_keep_secret(self, path: FieldPath, data: Data, stored: Data) -> bool:
        """Another type of NF could reveal it."""
        nf = data["nfs"][path[1]]
        return any((old["name"], old["type"]) == (nf.get("name"), nf.get("type")) for old in stored["nfs"])

    def expand(self, row: Chain | None, data: Data) -> Data:
        """Read ``deployed``, and warn if the document matches a chain that is not live yet."""
        if isinstance(data.get("nfs"), list):
            data = {**data, "nfs": [self._with_actions(data.get("name"), nf) for nf in data["nfs"]]}
        if "deployed" in data:
            data = {**data, "deployed": parse_flag("deployed", data["deployed"])}
        if row is None or not self._is_stored(row, data):
            return data
        if data.get("deployed"):
            self._warn_unless_live(row)
        return {**data, "nfs": definition_of(row)["nfs"]} if "nfs" in data else data

    def _is_stored(self, row: Chain, data: Data) -> bool:
        """Whether a document has the latest version, apart from the settings of NFs that it leaves out."""
        wanted, stored = self.validate(row, data)[0], definition_of(row)
        has_known_types = all(nf["type"] in self._types for nf in wanted["nfs"])
        return has_known_types and with_defaults(wanted, self._types, stored["nfs"]) == stored

    @cached_property
    def _types(self) -> dict[str, KnownType]:
        return known_types(NfType.objects.all())

    def validate(self, row: Chain | None, data: Data) -> tuple[Definition, bool | None]:
        """Return the complete definition, and ``deployed`` if the document gives it."""
        fields: dict[str, Any] = {**(definition_of(row) if row else {}), **data}
        is_deployed = fields.pop("deployed", None)
        return definition_parse(fields), is_deployed

    def save(self, row: Chain | None, fields: tuple[Definition, bool | None]) -> Chain:
        """Save a new version. Deployment starts after the commit."""
        definition, is_deployed = fields
        if row is None:
            chain = chain_create(definition=definition, actor=self.actor, note=NOTE)
        else:
            chain = chain_update(name=row.name, definition=definition, actor=self.actor, note=NOTE)
        if is_deployed is not None:
            deployment_request(chain=chain, is_deployed=is_deployed, actor=self.actor)
        saved = self.rows().get(pk=chain.pk)
        self._warn_unless_live(saved)
        return saved

    def delete(self, row: Chain) -> None:
        """Delete a chain that is not on the devices. Undeploying is explicit: traffic then passes unfiltered."""
        if row.has_deployment:
            raise InvalidInputError("", "is deployed: apply `deployed: false` first, then prune")
        chain_delete(name=row.name, actor=self.actor)

    def undo_creation(self, row: Chain) -> None:
        """Take a chain off its devices at once, because the same revert may remove its attachment point."""
        try:
            if deployment := removal_begin(chain=row, actor=self.actor):
                removal_finish(deployment)
                self.warnings.append(f"The traffic of {row.name} will no longer pass its functions.")
        except ChainBusyError as error:
            raise InvalidInputError("", str(error)) from error
        chain_delete(name=row.name, actor=self.actor)

    def reverted(self, row: Chain, values: Data) -> Data:
        """Also deploy the former definition, if the current one is live or requested."""
        return values if "deployed" in values else self.readdressed(row, values)

    def schema(self) -> Data:
        """Also allow one port, and ranges."""
        schema = object_schema(self)
        port = {"type": ["integer", "string"]}
        schema["properties"]["match"]["properties"]["dst_port"] = {
            "anyOf": [port, {"type": "array", "items": port}]
        }
        return schema

    def sites_of(self, pks: Collection[Any]) -> list[tuple[Any, int]]:
        """A chain is at the site of the attachment point that it names, and where it is installed."""
        named = dict(Chain.objects.filter(pk__in=pks).values_list("pk", "definition__attachment"))
        rows = Deployment.objects.filter(chain__in=pks, is_installed=True).values_list("chain", "device_ids")
        installed = [(pk, ids[CLASSIFIER]) for pk, ids in rows]
        devices = Device.objects.filter(
            Q(name__in=named.values()) | Q(pk__in=[each for _, each in installed])
        )
        sites = {key: site for *keys, site in devices.values_list("name", "pk", "site") for key in keys}
        return [(pk, sites[device]) for pk, device in (*named.items(), *installed) if device in sites]

    def readdressed(self, row: Chain, values: Data) -> Data:
        """Also deploy the new version, if the current one is live."""
        return values | {"deployed": True} if deployment_state(row) else values

    def follow_rename(self, section: str, old: Data, name: str) -> list[Edit]:
        """Refuse to take a network out of a live chain, which could follow only with its next deployment."""
        if section == "wan.networks" and (chains := _chains_left(old["gateway"], old["name"], name.lower())):
            raise InvalidInputError("name", f"Add this name to the chain {chains[0]}, and apply that first.")
        return []

    @classmethod
    def review(cls, records: Sequence[ChangeRecord]) -> Iterator[str]:
        """Warn of live chains that lose a network."""
        lost = [each for each in records if each.section == "wan.networks" and each.before.get("name")]
        gateways = Device.objects.filter(name__in={each.key[0] for each in lost})
        classifiers = set(gateways.filter(roles__contains=[CLASSIFIER_ROLE]).values_list("name", flat=True))
        for each in (one for one in lost if one.key[0] in classifiers):
            old = each.before["name"]
            for chain in _chains_left(each.key[0], old, each.after.get("name", "")):
                yield f"The chain {chain} matches the network {old}, which no longer exists."

    def _with_actions(self, chain: object, nf: Any) -> Any:
        """Return a firewall as a release up to 0.12 exported it, with the action that its rules implied.

        Only such an export has ``is_state_advisory`` without ``is_mptcp_aware``.
        """
        is_old = isinstance(nf, dict) and "is_state_advisory" in nf and "is_mptcp_aware" not in nf
        if not is_old or (params := _with_allow_implied(nf.get("params"))) == nf.get("params"):
            return nf
        if not NfType.objects.filter(slug=str(nf.get("type")), implementation="firewall").exists():
            return nf
        self.warnings.append(
            f"{chain}: the rules of {nf.get('name')} without an action allow; add it to the file"
        )
        return {**nf, "params": params}

    def _warn_unless_live(self, chain: Chain) -> None:
        if deployment_state(chain) is None:
            self.warnings.append(
                f"version {chain.version} of {chain.name} is not live; plan and apply it on its page"
            )
        elif chain.requested and not are_devices_connected(chain):
            self.warnings.append(
                f"{chain.name} is deployed once the classifier and the servers have connected"
            )
        elif chain.requested and awaits_types(chain):
            self.warnings.append(f"{chain.name} is deployed once its server has started")

    def page_of(self, row: Chain) -> str:
        """Return its editor."""
        return f"/chains/{row.name}/"


def _with_allow_implied(params: Any) -> Any:
    rules = params.get("rules") if isinstance(params, dict) else None
    if not isinstance(rules, list):
        return params
    return {
        **params,
        "rules": [{"action": "allow", **one} if isinstance(one, dict) else one for one in rules],
    }


def _chains_left(gateway: str, old: str, new: str) -> list[str]:
    """Return the live chains whose match or NFs name a gateway's network by its old name only."""
    ids = list(Device.objects.filter(name=gateway).values_list("pk", flat=True))
    return [
        row.chain.name
        for row, *lists in naming_networks(LIVE.filter(device_ids__classifier__in=ids))
        if any(old in names and new not in names for names in lists)
    ]
