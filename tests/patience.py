"""The shared timeout. A conftest.py can import this module, because it does not import semraft."""

PATIENCE_S = 900
"""The timeout after which a process counts as hung. None needs a tenth of it, even on a busy machine."""
