"""An import contract: a module whose name begins with ``_`` is its package's own."""

from importlinter import Contract, ContractCheck, output


def foreign_private_imports(graph):
    """Return the imports of a private module from outside the package that holds it."""
    imports = []
    for module in sorted(graph.modules):
        package, _, name = module.rpartition(".")
        if package and name.startswith("_") and not name.endswith("__"):
            inner = {module, *graph.find_descendants(module)}
            imports += [
                (importer, imported)
                for imported in sorted(inner)
                for importer in sorted(
                    graph.find_modules_that_directly_import(imported)
                )
                if not f"{importer}.".startswith(f"{package}.")
            ]
    return imports


class PrivateModules(Contract):
    def check(self, graph, verbose):
        imports = foreign_private_imports(graph)
        return ContractCheck(kept=not imports, metadata={"imports": imports})

    def render_broken_contract(self, check):
        for importer, imported in check.metadata["imports"]:
            output.print_error(f"{importer} -> {imported}")
