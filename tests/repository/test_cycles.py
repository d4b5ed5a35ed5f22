"""No module of these packages is in an import cycle."""

import grimp
import networkx as nx
import pytest


@pytest.mark.slow
@pytest.mark.parametrize(
    "package", ["cluster", "calls", "scenes", "harness", "classroom"]
)
def test_no_module_is_in_an_import_cycle(package: str) -> None:
    # grimp also counts imports inside functions and under TYPE_CHECKING.
    graph = grimp.build_graph("p2pkit", cache_dir=None)
    imports = nx.DiGraph(
        (module, imported)
        for module in graph.modules
        for imported in graph.find_modules_directly_imported_by(module)
    )
    ours = {f"p2pkit.{package}", *graph.find_descendants(f"p2pkit.{package}")}
    groups = nx.strongly_connected_components(imports)

    assert imports.has_edge("p2pkit.cluster.cluster", "p2pkit.cluster.control.run")
    assert [sorted(one) for one in groups if len(one) > 1 and one & ours] == []
