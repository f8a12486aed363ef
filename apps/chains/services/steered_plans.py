"""Plans a chain with the costs of the kernel's path, where its packets will take that; see ``plane/stages``."""

from collections.abc import Mapping, Sequence

from apps.chains.engine.chain import Server
from apps.chains.engine.hybrid import Plan
from apps.chains.engine.plane.compile import compile_plan
from apps.chains.engine.plane.stages import is_mirrored, is_two_sided_appliance, obstacle_of
from apps.chains.engine.planning.routes import Known, plan_routes
from apps.chains.models import NfType
from apps.chains.services.calibration import KERNEL_HOP, constants_now, tried_now, with_kernel_hops
from apps.chains.specs import nf_settings, steers_in_kernel
from nfvportal.portal.inventory.models import Device


def steered_plan(
    plan: Plan, servers: Sequence[Server], classifier: Device | None, usage: Mapping[str, float]
) -> tuple[Plan, float] | None:
    """Return a plan made again for the kernel's path, and the hop that it assumes; ``None`` if that does not apply.

    Args:
        plan: made with the costs of user space, which has decided on its servers.
    """
    chain = plan.chain
    if classifier is None or chain.instances > 1 or not any(nf.attachment for nf in chain.nfs):
        return None
    nfs = nf_settings(chain, {}, dict(NfType.objects.values_list("slug", "implementation")))
    has_stage = any(is_mirrored(nf) or is_two_sided_appliance(nf) for nf in nfs)
    local = tuple(server for server in servers if server.name == classifier.name)
    if not has_stage or not local or obstacle_of(compile_plan(chain, plan.root), nfs, classifier.name)[1]:
        return None
    if not steers_in_kernel(classifier) or (hop_us := tried_now().figures.get(KERNEL_HOP)) is None:
        return None
    constants = constants_now(chain.name, is_steered=True)
    answer = plan_routes(with_kernel_hops(chain, hop_us), local, constants, usage=usage, known=Known())
    return (answer, hop_us) if isinstance(answer, Plan) else None
