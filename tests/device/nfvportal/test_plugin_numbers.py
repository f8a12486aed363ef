"""The manual's example of a plugin with its own kernel numbers."""

import re

from nfvportal.datapath.linux.nftables import NftTable, nft
from nfvportal.datapath.linux.numbers import Hook
from nfvportal.plugins import AppManifest, KernelNumbers, kernel_numbers, numbers_of
from tests import CHECKOUT
from tests.device.in_namespace import in_namespace


@in_namespace
def test_the_manuals_example_installs_its_chain(monkeypatch):
    (example,) = re.findall(
        r"```python\n(kernel_numbers = .*?)```", (CHECKOUT / "docs/plugins.md").read_text(), re.DOTALL
    )
    names = {"KernelNumbers": KernelNumbers, "NftTable": NftTable, "Hook": Hook, "numbers_of": numbers_of}
    monkeypatch.setattr(kernel_numbers, "device_names", lambda: ["myapp"])
    monkeypatch.setattr(
        kernel_numbers,
        "manifest_of",
        lambda name: AppManifest(name=name, title=name, kernel_numbers=names["kernel_numbers"]),
    )
    exec(example, names)
    assert f"hook forward priority {names['hook'].priority};" in nft("-n", "list", "ruleset")
    names["table"].ensure("")
    assert nft("list", "ruleset") == ""
