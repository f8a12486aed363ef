"""URLs of the pages of chains."""

from django.urls import path

from apps.chains import rule_set_views
from apps.chains.views import (
    catalogue,
    chain,
    demo,
    devices,
    function_tasks,
    index,
    placement,
    plan,
    rollout,
    security_tasks,
    website_tasks,
)

urlpatterns = [
    path("", index.index, name="chains"),
    path("new/", chain.new, name="chain-new"),
    path("catalogue/", catalogue.catalogue, name="chain-catalogue"),
    path("placement/", placement.placement, name="chain-placement"),
    # Two segments, so that these hide no chain's page.
    path("tasks/unblock-websites/", website_tasks.unblock_websites, name="chain-unblock-websites"),
    path("tasks/block-websites/", website_tasks.block_websites, name="chain-block-websites"),
    path(
        "tasks/intrusion-prevention/", security_tasks.intrusion_prevention, name="chain-intrusion-prevention"
    ),
    path(
        "tasks/change/<slug:name>/<slug:nf>/",
        function_tasks.function_task,
        {"turns_off": False},
        name="chain-function-change",
    ),
    path(
        "tasks/turn-off/<slug:name>/<slug:nf>/",
        function_tasks.function_task,
        {"turns_off": True},
        name="chain-function-off",
    ),
    path("fabric/devices/", devices.devices, name="chain-devices"),
    path("appliances/all/", devices.appliances, name="chain-appliances"),
    path("appliances/add/", devices.appliance, name="chain-appliance-add"),
    path("appliances/<int:pk>/", devices.appliance, name="chain-appliance"),
    path("demo/split-signature/", demo.split_signature, name="chain-split-demo"),
    path("servers/add/", devices.server_add, name="chain-server-add"),
    path("classifiers/add/", devices.classifier_add, name="chain-classifier-add"),
    path("classifiers/<int:device_id>/", devices.classifier_edit, name="chain-classifier-edit"),
    path("classifiers/<int:device_id>/remove/", devices.classifier_remove, name="chain-classifier-remove"),
    path("suricata/rule-sets/", rule_set_views.index, name="chain-rule-sets"),
    path("suricata/rule-sets/add/", rule_set_views.rule_set, name="chain-rule-set-add"),
    path("suricata/rule-sets/<int:pk>/", rule_set_views.rule_set, name="chain-rule-set"),
    path("suricata/overrides/add/", rule_set_views.override, name="chain-override-add"),
    path("suricata/overrides/<int:pk>/", rule_set_views.override, name="chain-override"),
    path("rule-sets/files/<slug:sha256>", rule_set_views.rule_set_file, name="chain-rule-set-file"),
    path("plans/<int:plan_id>/", plan.plan, name="chains-plan"),
    path("<slug:name>/", chain.chain, name="chain"),
    path("<slug:name>/rollout/", rollout.rollout, name="chains-rollout"),
]
