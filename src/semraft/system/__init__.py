"""What differs between Linux, macOS and Windows. No other package asks which system it runs on.

This package does not import torch.
"""

import sys

IS_LINUX = sys.platform == "linux"
IS_WINDOWS = sys.platform == "win32"
