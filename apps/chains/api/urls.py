"""REST addresses of ``chains``."""

from django.urls import path
from rest_framework.routers import SimpleRouter

from apps.chains.api import (
    appliance_views,
    attachment_views,
    form_views,
    installed_views,
    placement_views,
    plan_views,
    rule_set_views,
    views,
)

router = SimpleRouter()
router.register("nf-types", views.NfTypeViewSet, basename="nf-type")
router.register("chains", views.ChainViewSet, basename="chain")
router.register("attachment-points", attachment_views.AttachmentPointViewSet, basename="attachment-point")
router.register("appliances", appliance_views.ApplianceViewSet, basename="appliance")
router.register("plans", plan_views.PlanViewSet, basename="chain-plan")
router.register("placements", placement_views.PlacementViewSet, basename="chain-placement")
router.register("deployments", plan_views.DeploymentViewSet, basename="chain-deployment")
router.register("rule-sets", rule_set_views.RuleSetViewSet, basename="rule-set")
router.register("rule-set-versions", rule_set_views.RuleSetVersionViewSet, basename="rule-set-version")
router.register("signature-overrides", rule_set_views.SignatureOverrideViewSet, basename="signature-override")
urlpatterns = [
    *router.urls,
    path("installed-types/", installed_views.InstalledTypesView.as_view(), name="chains-installed-types"),
    path("form-choices/", form_views.FormChoicesView.as_view(), name="chains-form-choices"),
    path("check-params/", form_views.ParamsCheckView.as_view(), name="chains-check-params"),
    path("steering/", plan_views.SteeringView.as_view(), name="chains-steering"),
    path("charts/<slug:slug>/", plan_views.ChartView.as_view(), name="chains-chart"),
]
