"""What semraft needs from the machine: processes, signals, limits, optional packages and notices.

No other package asks whether it runs on Linux, macOS or Windows. This package does not import torch.
"""

import sys

IS_LINUX = sys.platform == "linux"
IS_WINDOWS = sys.platform == "win32"


def linux_needed(feature: str) -> str:
    """Return why a feature of Linux is not available, or an empty string on Linux."""
    return "" if IS_LINUX else f"{feature} needs Linux"
