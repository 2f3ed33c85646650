"""The user states whether a flow of exactly zero is true or unknown, and it is never guessed."""

import json

import cv2
import numpy as np
import pytest

import semraft
from semraft.cli.main import run
from semraft.config import WorldConfig
from tests.unit.data.describe.tables import describe, write

SIZE = 72, 96
MOTION = np.array([3, 0], np.float32)


def write_scene(folder, kind, suffix=".flo", encoding=None, seed=0):
    """Write three frames with their flow, and return the pixels whose flow is not zero."""
    rng = np.random.default_rng(seed)
    texture = cv2.resize(
        rng.integers(0, 256, (24, 40, 3), np.uint8), (120, 72), interpolation=cv2.INTER_CUBIC
    )
    rows = np.indices(SIZE)[0]
    moving = rng.random(SIZE) < 0.06 if kind == "lidar" else rows >= 48
    (folder / "flow").mkdir(parents=True)
    (folder / "frames").mkdir()
    for number in range(3):
        frame = np.roll(texture, 3 * number, 1)[:, :96]
        if kind == "fixed":
            frame = np.where(moving[..., None], frame, texture[:, :96])
        cv2.imwrite(str(folder / f"frames/{number}.png"), frame)
        if number < 2:
            semraft.write_flow(
                folder / f"flow/{number}{suffix}", MOTION * moving[..., None], encoding=encoding
            )
    return moving


def write_table(root, *zeros):
    header = ["image1", "image2", "flow", *(["zeros"] if zeros else [])]
    write(
        root / "pairs.csv", ",".join(header), ",".join(["frames/0.png", "frames/1.png", "flow/0.flo", *zeros])
    )


def train(root, *options):
    small = "--model.arch tiny --data.crop 64 64 --optim.batch 1 --optim.steps 2 --num-updates 1"
    plain = "--data.workers 0 --kernels plain --data.validation"
    places = ["--data.root", str(root), "--out", str(root / "run")]
    return run(["train", "files-base", *small.split(), *plain.split(), *places, *options])


def pack(root, out):
    return run(["data", "pack", str(root), "--dataset", "files", "--split", "train", "--out", str(out)])


@pytest.mark.parametrize(
    ("suffix", "encoding"),
    [(".flo", None), (".npy", None), (".pfm", None), (".png", "kitti"), (".png", "virtual-kitti")],
)
def test_the_stated_meaning_holds_for_all_rows(suffix, encoding, tmp_path, capsys):
    moving = {
        kind: write_scene(tmp_path / "train" / kind, kind, suffix, encoding, seed)
        for seed, kind in enumerate(("lidar", "holes", "fixed"))
    }
    assert "zeros" not in describe(tmp_path)[0]
    printed = capsys.readouterr().out
    assert f"up to {1 - moving['lidar'].mean():.0%}" in printed
    assert "--zeros" in printed.partition("next:")[2]
    for zeros in ("unknown", "valid"):
        assert {row["zeros"] for row in describe(tmp_path, "--zeros", zeros)} == {zeros}
        for sample in semraft.open_dataset("files", tmp_path):
            assert np.array_equal(sample.valid, moving[sample.id.split("/")[1]] | (zeros == "valid"))
            assert not sample.flow[~sample.valid].any()


@pytest.mark.parametrize(("encoding", "unit_px"), [("", 1), ("relative", SIZE[::-1])])
def test_the_zeros_that_are_refused_are_those_that_are_dropped(encoding, unit_px, tmp_path):
    moving = write_scene(tmp_path, "holes")
    almost_zero = (np.array(SIZE[::-1]) - 1) / 65535
    flow = np.where(moving[..., None], MOTION / 30, almost_zero) / unit_px
    semraft.write_flow(tmp_path / "flow/0.flo", flow.astype(np.float32))
    row = f"frames/0.png,frames/1.png,flow/0.flo,{encoding},"
    write(tmp_path / "pairs.csv", "image1,image2,flow,encoding,zeros", row)
    with pytest.raises(ValueError, match=r"67% .* --zeros"):
        semraft.open_dataset("files", tmp_path)
    write(tmp_path / "pairs.csv", "image1,image2,flow,encoding,zeros", row + "unknown")
    assert np.array_equal(semraft.open_dataset("files", tmp_path)[0].valid, moving)


def test_zeros_that_a_mask_excludes_need_no_statement(tmp_path, capsys):
    moving = write_scene(tmp_path, "holes")
    (tmp_path / "valid").mkdir()
    for number in range(2):
        cv2.imwrite(str(tmp_path / f"valid/{number}.png"), 255 * moving.astype(np.uint8))
    describe(tmp_path, "--valid", "valid")
    assert "--zeros" not in capsys.readouterr().out
    assert np.array_equal(semraft.open_dataset("files", tmp_path)[0].valid, moving)


@pytest.mark.parametrize("kind", ["lidar", "fixed"])
def test_a_table_without_the_record_is_refused_until_it_has_one(kind, tmp_path, capsys):
    known = write_scene(tmp_path, kind)
    write_table(tmp_path)
    assert train(tmp_path) == 2
    assert "--zeros" in capsys.readouterr().err
    with pytest.raises(ValueError, match="column zeros"):
        semraft.evaluate(semraft.raft_tiny(), "files", root=tmp_path, split="train")
    with pytest.raises(ValueError, match="column zeros"):
        semraft.open_dataset("files", tmp_path)
    assert pack(tmp_path, tmp_path / "pack") == 2
    assert run(["data", "check", str(tmp_path), "--dataset", "files"]) == 1
    assert "column zeros" in capsys.readouterr().out
    write_table(tmp_path, "Unknown")
    assert pack(tmp_path, tmp_path / "pack") == 0
    for root in (tmp_path, tmp_path / "pack"):
        sample = semraft.open_dataset("files", root)[0]
        assert sample.sparse
        assert np.array_equal(sample.valid, known)


def test_valid_zeros_keep_the_fingerprint(tmp_path):
    write_scene(tmp_path, "fixed")
    write_table(tmp_path)
    without = semraft.data.open_dataset("files", tmp_path, "train", WorldConfig())
    write_table(tmp_path, "valid")
    assert semraft.open_dataset("files", tmp_path).reading == without.reading


@pytest.mark.extended
def test_a_run_that_began_without_the_record_resumes(tmp_path):
    write_scene(tmp_path, "fixed")
    write_table(tmp_path, "valid")
    assert train(tmp_path, "--stop-after", "1", "--validate-every", "1") == 0
    write_table(tmp_path)
    assert run(["train", "--resume", str(tmp_path / "run")]) == 0


def test_a_pack_keeps_the_record_and_one_of_an_earlier_release_is_tested(tmp_path):
    write_scene(tmp_path / "own", "lidar")
    write_table(tmp_path / "own", "valid")
    assert pack(tmp_path / "own", tmp_path / "pack") == 0
    assert semraft.open_dataset("files", tmp_path / "pack")[0].valid.all()
    path = tmp_path / "pack/manifest.json"
    manifest = json.loads(path.read_text("utf-8"))
    del manifest["splits"]["train"]["unstated_zeros"]
    path.write_text(json.dumps(manifest), "utf-8")
    with pytest.raises(ValueError, match="pack the data again"):
        semraft.open_dataset("files", tmp_path / "pack")
