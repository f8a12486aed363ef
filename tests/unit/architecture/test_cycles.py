"""No module imports itself indirectly, not even inside a function or under ``TYPE_CHECKING``."""

from graphlib import CycleError, TopologicalSorter

import grimp
import pytest


def test_imports_have_no_cycle():
    graph = grimp.build_graph("nfvportal", "apps", cache_dir=None)
    imports = {module: graph.find_modules_directly_imported_by(module) for module in graph.modules}
    assert "nfvportal.datapath.plane.jit.compiler" in imports["nfvportal.datapath.plane.jit.kernels"], (
        "imports in functions count"
    )
    try:
        TopologicalSorter(imports).prepare()
    except CycleError as error:
        pytest.fail("import cycle: " + " -> ".join(reversed(error.args[1])))
