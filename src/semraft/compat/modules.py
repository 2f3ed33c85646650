"""Import paths of earlier releases, mapped to the modules that hold the same code in this version.

An old path gives the same module object as the new one, so classes compare equal and a patched attribute is
seen under both names. Nothing is imported until an old path is requested.
"""

import sys
from collections.abc import Iterable
from importlib import import_module
from importlib.abc import InspectLoader, Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import CodeType, ModuleType
from typing import cast

MOVED_MODULES: dict[str, str] = {
    "semraft.records": "semraft.storage.records",
    "semraft.npz": "semraft.storage.npz",
    "semraft.writing": "semraft.storage.atomic",
    "semraft.tracking": "semraft.runs.directory",
    "semraft.run_records": "semraft.runs.schema",
    "semraft.run_lock": "semraft.runs.lock",
    "semraft.agreement": "semraft.distributed",
    "semraft.prediction": "semraft.sequence.outputs",
    "semraft.overlay": "semraft.sequence.overlay",
    "semraft.inference.outputs": "semraft.sequence.outputs",
    "semraft.inference.overlay": "semraft.sequence.overlay",
    "semraft.inference.contact_sheet": "semraft.sequence.contact_sheet",
    "semraft.inference.predict_files": "semraft.sequence.predict_files",
    "semraft.inference.output_folder": "semraft.storage.output_folder",
    "semraft.classical": "semraft.inference.classical",
    "semraft.inference.labeling": "semraft.objects.labeling",
    "semraft.inference.label_files": "semraft.objects.label_files",
    "semraft.inference.object_sources": "semraft.objects.object_sources",
    "semraft.products": "semraft.export",
    "semraft.cli.product_commands": "semraft.cli.export_commands",
    "semraft.frames": "semraft.data.frames",
    "semraft.describe": "semraft.data.describe",
    "semraft.describe.label_classes": "semraft.data.labels.label_images",
    "semraft.monitor": "semraft.training.monitor",
    "semraft.clearml_session": "semraft.training.clearml_tracker",
    "semraft.step_result": "semraft.training.step_result",
    "semraft.faults": "semraft.experiments.faults",
    "semraft.studies.catalog": "semraft.experiments.catalog",
    "semraft.studies.answer": "semraft.experiments.answer",
    "semraft.studies.divergence": "semraft.experiments.divergence",
    "semraft.data.taxonomy": "semraft.data.labels.taxonomy",
    "semraft.data.public_classes": "semraft.data.labels.public_classes",
    "semraft.data.class_table": "semraft.data.labels.class_table",
    "semraft.data.label_tables": "semraft.data.labels.label_tables",
    "semraft.data.label_images": "semraft.data.labels.label_images",
    "semraft.data.alignment": "semraft.data.checks.alignment",
    "semraft.data.alignment_errors": "semraft.data.checks.alignment_errors",
    "semraft.data.check": "semraft.data.checks.check",
    "semraft.data.sample_checks": "semraft.data.checks.sample_checks",
    "semraft.data.overlap": "semraft.data.checks.overlap",
    "semraft.data.requirements": "semraft.data.checks.requirements",
    "semraft.data.world": "semraft.data.synthetic.world",
    "semraft.data.shapes": "semraft.data.synthetic.shapes",
    # Paths of the first release.
    "semraft.recipes": "semraft.compat.recipes",
    "semraft.cli.__main__": "semraft.__main__",
    "semraft.data.formats": "semraft.data.files.formats",
}
"""Maps each old module path to its current path. An entry for a package also covers its submodules."""


def current_path(path: str) -> str | None:
    """Return the current path of a moved module, or None if the module has not moved."""
    if path in MOVED_MODULES:
        return MOVED_MODULES[path]
    package, _, name = path.rpartition(".")
    moved_package = current_path(package) if package else None
    return moved_package and f"{moved_package}.{name}"


class MovedModuleFinder(MetaPathFinder, Loader):
    """Import hook that resolves the paths in `MOVED_MODULES`."""

    def find_spec(
        self, fullname: str, path: Iterable[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return a spec for an old path whose current module exists."""
        current = current_path(fullname)
        found = find_spec(current) if current else None
        return found and ModuleSpec(fullname, self, origin=found.origin, loader_state=current)

    def get_code(self, fullname: str) -> CodeType:
        """Return the code of the current module, which `python -m` runs."""
        found = find_spec(current_path(fullname) or fullname)
        assert found is not None
        return cast(CodeType, cast(InspectLoader, found.loader).get_code(found.name))

    def exec_module(self, module: ModuleType) -> None:
        """Replace the empty placeholder by the current module: an import returns what `sys.modules` holds."""
        assert module.__spec__ is not None
        sys.modules[module.__name__] = import_module(module.__spec__.loader_state)


def install_finder() -> None:
    """Make the old import paths available."""
    # It comes first because the standard finder would load the submodule of a moved package a second time.
    sys.meta_path.insert(0, MovedModuleFinder())
