"""Replace `semraft train` on a pretended GPU, and hold the run until the test lets it finish.

The name of the GPU gives its fault. The script runs in the study's folder, and imports little, because the
tests start it many times.
"""

import json
import os
import signal
import sys
import time
from pathlib import Path

from semraft.system.signals import listen_for_stop


def fail(**facts):
    Path(os.environ["SEMRAFT_DEVICE_LOG"]).write_text(json.dumps(facts), "utf-8")
    sys.exit("semraft train: the device has failed")


def main():
    run = Path(sys.argv[1])
    gpu = os.environ["CUDA_VISIBLE_DEVICES"]
    requests = []
    signal.signal(signal.SIGTERM, lambda *_: requests.append(True))
    listen_for_stop()
    Path("tried", f"{run.name} {gpu} {time.time_ns()}").touch()
    if gpu.startswith("broken"):
        fail(unusable="cuda:0 cannot be used: ECC error")
    if gpu.startswith("full") or run.name.startswith("large"):
        fail(failure="cuda:0 is out of memory")
    training = Path("training", f"{run.name} {gpu}")
    training.touch()
    while not (requests or Path("go", run.name).exists()):
        time.sleep(0.02)
    if not requests:
        (run / "checkpoints").mkdir(parents=True, exist_ok=True)
        with open(run / "trained.txt", "a", encoding="utf-8") as file:
            print(gpu, *sys.argv[2:], file=file)
        for name in ("step-000006.pt", "last.pt"):
            (run / "checkpoints" / name).touch()
    training.unlink()


if __name__ == "__main__":
    main()
