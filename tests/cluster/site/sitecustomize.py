"""Set up every Python process of a test host.

Ray finds a machine's own address by opening a socket toward a public name server. On the test hosts it opens
that socket toward the first host instead. Training runs pause as tests/pause describes.
"""

import importlib.machinery
import os
import runpy
import sys
from pathlib import Path


class FirstHostAsPerspective:
    """An import hook that changes the default of Ray's `node_ip_address_from_perspective`."""

    def find_spec(self, name, path, target=None):
        if name != "ray._private.services":
            return None
        spec = importlib.machinery.PathFinder.find_spec(name, path)
        execute = spec.loader.exec_module

        def execute_and_change(module):
            execute(module)
            find = module.node_ip_address_from_perspective
            module.node_ip_address_from_perspective = lambda address=None: find(
                address or os.environ["RAY_HEAD"]
            )

        spec.loader.exec_module = execute_and_change
        return spec


sys.meta_path.insert(0, FirstHostAsPerspective())
PAUSE = runpy.run_path(str(Path(__file__).parents[2] / "pause" / "sitecustomize.py"))
