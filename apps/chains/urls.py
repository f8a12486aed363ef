"""URLs of the pages of chains."""

from django.urls import path

from apps.chains import rule_set_views, views

urlpatterns = [
    path("", views.index, name="chains"),
    path("new/", views.new, name="chain-new"),
    path("catalogue/", views.catalogue, name="chain-catalogue"),
    path("placement/", views.placement, name="chain-placement"),
    # Two segments, so that these hide no chain's page.
    path("fabric/devices/", views.devices, name="chain-devices"),
    path("appliances/all/", views.appliances, name="chain-appliances"),
    path("appliances/add/", views.appliance, name="chain-appliance-add"),
    path("appliances/<int:pk>/", views.appliance, name="chain-appliance"),
    path("demo/split-signature/", views.split_signature, name="chain-split-demo"),
    path("servers/add/", views.server_add, name="chain-server-add"),
    path("classifiers/add/", views.classifier_add, name="chain-classifier-add"),
    path("classifiers/<int:device_id>/", views.classifier_edit, name="chain-classifier-edit"),
    path("classifiers/<int:device_id>/remove/", views.classifier_remove, name="chain-classifier-remove"),
    path("suricata/rule-sets/", rule_set_views.index, name="chain-rule-sets"),
    path("suricata/rule-sets/add/", rule_set_views.rule_set, name="chain-rule-set-add"),
    path("suricata/rule-sets/<int:pk>/", rule_set_views.rule_set, name="chain-rule-set"),
    path("suricata/overrides/add/", rule_set_views.override, name="chain-override-add"),
    path("suricata/overrides/<int:pk>/", rule_set_views.override, name="chain-override"),
    path("rule-sets/files/<slug:sha256>", rule_set_views.rule_set_file, name="chain-rule-set-file"),
    path("plans/<int:plan_id>/", views.plan, name="chains-plan"),
    path("<slug:name>/", views.chain, name="chain"),
    path("<slug:name>/rollout/", views.rollout, name="chains-rollout"),
]
