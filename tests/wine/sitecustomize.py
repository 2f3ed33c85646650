"""Keep Python from calling two functions that Wine 8 lacks."""

import _winapi
import os

import psutil

os.getppid = lambda: psutil.Process().ppid()  # It would call PssCaptureSnapshot.
del _winapi.CopyFile2  # shutil then copies files itself.
