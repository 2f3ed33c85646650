"""Measure the CPU time and the memory that opening a `files` dataset needs, by the number of pairs.

Usage: python -m benchmarks.timing.large_table [PAIRS ...]

Each pair has two frames and a flow file, in drives of 500 pairs. The files hold one byte each, because
opening a dataset lists the files but does not read them. The table is measured in two forms: as `semraft data
describe` writes it, and as a spreadsheet on Windows saves it. Both figures per pair should not depend on the
number of pairs.
"""

import argparse
import tempfile
import time
import tracemalloc
from pathlib import Path

from semraft.data.datasets import own_files

DRIVE_PAIRS = 500


def write_files(root: Path, pairs: int) -> list[str]:
    """Create the files of the pairs, and return the lines of their table."""
    lines = ["image1,image2,flow,scene,split"]
    for number in range(pairs):
        drive, frame = divmod(number, DRIVE_PAIRS)
        names = f"{drive}/{frame}.png", f"{drive}/{frame + 1}.png", f"{drive}/{frame}.flo"
        if frame == 0:
            (root / str(drive)).mkdir()
        for name in names[frame > 0 :]:
            (root / name).write_bytes(b"x")
        lines.append(",".join([*names, f"drive {drive}", "train"]))
    return lines


def measure(root: Path, content: bytes, pairs: int, trace_memory: bool) -> float:
    """Open the dataset, and return the CPU time in microseconds or the peak memory in bytes, per pair."""
    (root / "pairs.csv").write_bytes(content)
    if trace_memory:
        tracemalloc.start()
    start_s = time.process_time()
    dataset = own_files.index(root, "train")
    result = tracemalloc.get_traced_memory()[1] if trace_memory else 1e6 * (time.process_time() - start_s)
    tracemalloc.stop()
    assert len(dataset) == pairs
    return result / pairs


def main() -> None:
    """Print one line of figures for each number of pairs."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pairs", type=int, nargs="*", default=[10_000, 100_000])
    sizes = parser.parse_args().pairs
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder)
        lines = write_files(root, max(sizes))
        print("  pairs  plain, us/pair  spreadsheet, us/pair  peak, bytes/pair")
        for pairs in sizes:
            text = "\n".join(lines[: pairs + 1])
            windows = "sep=;\r\n" + text.replace(",", ";").replace("/", "\\").replace("\n", "\r\n")
            plain_us = measure(root, text.encode(), pairs, trace_memory=False)
            windows_us = measure(root, windows.encode("utf-16"), pairs, trace_memory=False)
            peak_bytes = measure(root, text.encode(), pairs, trace_memory=True)
            print(f"{pairs:7}  {plain_us:14.0f}  {windows_us:20.0f}  {peak_bytes:16.0f}", flush=True)


if __name__ == "__main__":
    main()
