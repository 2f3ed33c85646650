"""Fuzz the file readers with Atheris, guided by line coverage.

    python -m tests.fuzz --minutes 30

Atheris (`pip install atheris`) keeps the mutations that reach new lines and mutates them further. Half of the
mutations come from `tests.mutations` and keep the checksums valid. That module also defines what counts as a
failure. Each reader runs in a separate process for an equal part of the time.
"""

import argparse
import random
import subprocess
import sys
import tempfile
from pathlib import Path

import atheris

READING = ("analysis", "config", "data.files", "diagnosis", "runs.schema", "storage")
COMPILED = ["semraft.data.files.png"]
"""Modules with Numba kernels, which cannot be instrumented."""
with atheris.instrument_imports(include=[f"semraft.{room}" for room in READING], exclude=COMPILED):
    from tests.mutations import LARGEST_BYTES, LONGEST_S, TARGETS, altered, outcome

READERS = (
    "flow.flo",
    "flow.pfm",
    "flow.npz",
    "flow.npy",
    "kitti.png",
    "image.png",
    "ids.png",
    "pair.npz",
    "flow.pack",
    "manifest.json",
    "config.json",
    "environment.json",
    "verdict.json",
    "study.json",
    "metrics.jsonl",
)


def fuzz(name: str, folder: Path, seconds: int) -> None:
    """Fuzz one reader for the given number of seconds. libFuzzer then ends the process."""
    target = next(target for target in TARGETS if target.name == name)
    path = folder / name
    target.write(path)
    (folder / "corpus").mkdir()
    sound = path.read_bytes()
    (folder / "corpus" / "sound").write_bytes(sound)
    known = set()

    def read(content: bytes) -> None:
        path.write_bytes(content)
        found = outcome(target, path)
        if found not in ("read", "damaged", *known):
            known.add(found)
            (folder / f"failure-{len(known)}").write_bytes(content)
            print(f"FAILED {name}: {found}", flush=True)

    def alter(content: bytes, longest: int, seed: int) -> bytes:
        rng = random.Random(seed)
        if rng.random() < 0.5:
            return altered(sound, target.kind, rng)[:longest]
        return bytes(atheris.Mutate(content, longest))

    limits = [
        f"-max_total_time={seconds}",
        f"-timeout={LONGEST_S:.0f}",
        f"-max_len={4 * len(sound)}",
    ]
    limits += [f"-malloc_limit_mb={LARGEST_BYTES >> 20}", "-rss_limit_mb=4096", f"-artifact_prefix={folder}/"]
    atheris.Setup([name, *limits, str(folder / "corpus")], read, custom_mutator=alter)
    atheris.Fuzz()


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--minutes", type=float, default=30.0, help="total time for all readers")
    parser.add_argument("--only", help="fuzz only the reader of the file with this name")
    parser.add_argument("--folder", type=Path, help="working folder for the reader that --only selects")
    asked = parser.parse_args()
    if asked.folder is not None:
        fuzz(asked.only, asked.folder, round(60 * asked.minutes))
    names = [asked.only] if asked.only else READERS
    failed = False
    for name in names:
        folder = tempfile.mkdtemp(prefix="semraft-fuzz-")
        options = ["--only", name, "--folder", folder, "--minutes", str(asked.minutes / len(names))]
        command = [sys.executable, "-m", "tests.fuzz", *options]
        ran = subprocess.run(command, capture_output=True, text=True, errors="replace")
        said = [
            line
            for line in (ran.stdout + ran.stderr).splitlines()
            if line.startswith(("Done", "FAILED", "=="))
        ]
        print(f"{name:18} exited with code {ran.returncode}:", *said, sep="\n  ", flush=True)
        failed |= ran.returncode != 0 or any(not line.startswith("Done") for line in said)
    sys.exit(failed)


if __name__ == "__main__":
    main()
