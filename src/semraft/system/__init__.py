"""What differs between Linux, macOS and Windows. No other package asks which system it runs on.

This package does not import torch.
"""

import sys

IS_LINUX = sys.platform == "linux"
IS_WINDOWS = sys.platform == "win32"


def linux_needed(feature: str) -> str:
    """Return why a feature of Linux is not available, or an empty string on Linux."""
    return "" if IS_LINUX else f"{feature} needs Linux"
