"""Classes that depend on the side in a run's samples, and the reading that a resumed run keeps."""

import json

import numpy as np
import pytest
from PIL import ExifTags, Image

import semraft
from semraft.cli.main import run
from semraft.data import loader
from semraft.data.labels.sides import mirrored_ids
from semraft.sample import NamedClass
from tests.unit.data.streets import HEIGHT, WIDTH, save

LEFT = np.tile(np.arange(WIDTH) < WIDTH // 2, (HEIGHT, 1))


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        ("background,left lane,right lane", (0, 2, 1)),
        ("Front Left Door,hood,front_right_door", (2, 1, 0)),
        ("LaneLeft2,LaneRight2,TURN-LEFT,TURN-RIGHT", (1, 0, 3, 2)),
        ("leftlane,rightlane", (1, 0)),
        ("upright left,upright right", (1, 0)),
        ("left to right,right to left", (1, 0)),
        ("leftover,bright light,copyright,upright,L", ()),
        ("left lane,lane", None),
        ("left lane,right lane,USLeftTurn", None),
        ("left lane,Left Lane,right lane", None),
        ("lane_l,lane_r", None),
    ],
)
def test_names_decide_what_a_mirrored_class_is(names, expected):
    assert mirrored_ids(tuple(NamedClass(name, (0, 0, 0), None) for name in names.split(","))) == expected


def test_partners_need_the_same_common_class():
    assert mirrored_ids((NamedClass("left", (0, 0, 0), 0), NamedClass("right", (0, 0, 0), 1))) is None


def save_halves(root, names, orientation=1):
    """Write pairs whose left half is bright and has the first class."""
    exif = Image.Exif()
    exif[ExifTags.Base.Orientation] = orientation
    for number in range(4):
        Image.fromarray(np.uint8(LEFT * (250 + number))).save(root / f"{number}.png", exif=exif)
    save(root / "mask.png", np.uint8(~LEFT))
    rows = [f"{number}.png,{number + 1}.png,mask.png,mask.png" for number in range(3)]
    (root / "pairs.csv").write_text("\n".join(["image1,image2,labels1,labels2", *rows]), encoding="utf-8")
    (root / "classes.csv").write_text(f"id,name,common\n0,{names[0]},\n1,{names[1]},", encoding="utf-8")


@pytest.fixture
def samples(monkeypatch):
    """Record the samples that training draws."""
    drawn = []
    training_sample = loader.training_sample

    def record(*arguments, **options):
        result = training_sample(*arguments, **options)
        drawn.append(result.sample)
        return result

    monkeypatch.setattr(loader, "training_sample", record)
    return drawn


def train(root, *options, recipe="files-segmentation"):
    settings = {
        "data.root": root,
        "out": root / "run",
        "optim.steps": 1,
        "optim.batch": 1,
        "data.workers": 0,
        "data.augment.horizontal-flip-probability": 1,
        "data.augment.scale-probability": 0,
        "data.augment.eraser-probability": 0,
    }
    words = [str(word) for name, value in settings.items() for word in (f"--{name}", value)]
    crop = ["--data.crop", str(HEIGHT), str(WIDTH)]
    assert run(["train", recipe, *words, *crop, "--data.validation", *options]) == 0


def is_bright_on_the_left(sample):
    return sample.image1[LEFT].mean() > sample.image1[~LEFT].mean()


@pytest.mark.extended
@pytest.mark.parametrize(
    ("names", "is_mirrored", "first_class", "message"),
    [
        (("left lane", "right lane"), True, LEFT, "exchanges left and right in 'left lane', 'right lane'"),
        (("left lane", "verge"), False, LEFT, "not mirrored, because no class is the certain mirror image"),
        (("lane", "verge"), True, ~LEFT, ""),
    ],
)
def test_training_keeps_the_side_of_a_class(
    tmp_path, capsys, samples, names, is_mirrored, first_class, message
):
    save_halves(tmp_path, names)
    train(tmp_path)
    assert is_bright_on_the_left(samples[-1]) != is_mirrored
    np.testing.assert_array_equal(
        [samples[-1].class_ids1 == 0, samples[-1].class_ids2 == 0], [first_class] * 2
    )
    printed = capsys.readouterr().err
    assert message in printed
    assert ("mirrored" in printed) == bool(message)


@pytest.mark.extended
@pytest.mark.parametrize(("name", "message"), [("right lane", "exchanges left"), ("verge", "not mirrored")])
def test_a_weighted_class_keeps_its_side_without_a_decoder(tmp_path, capsys, samples, name, message):
    save_halves(tmp_path, ("left lane", name))
    semraft.write_flow(tmp_path / "0.flo", np.ones((HEIGHT, WIDTH, 2), np.float32))
    table = "image1,image2,labels1,flow\n0.png,1.png,mask.png,0.flo"
    (tmp_path / "pairs.csv").write_text(table, encoding="utf-8")
    options = ["--weights", "small", "--num-updates", "1", "--data.augment.vertical-flip-probability", "0"]
    train(tmp_path, *options, "--loss.terms", "class-weight:0.2,classes=left-lane", recipe="files-base")
    np.testing.assert_array_equal(samples[-1].class_ids1 == 0, LEFT)
    assert message in capsys.readouterr().err


@pytest.mark.filterwarnings("ignore:.*not mirrored")
@pytest.mark.parametrize("name", ["right lane", "verge"])
def test_the_transform_keeps_the_side_of_a_class(tmp_path, name):
    save_halves(tmp_path, ("left lane", name))
    config = semraft.config.AugmentConfig(horizontal_flip_probability=1, scale_probability=0)
    dataset = semraft.open_dataset("files", tmp_path, transform=semraft.Augment((HEIGHT, WIDTH), config))
    np.testing.assert_array_equal(dataset[0].class_ids1 == 0, LEFT)


@pytest.mark.extended
def test_a_run_of_an_earlier_release_continues_under_the_present_rules(tmp_path, samples, capsys):
    save_halves(tmp_path, ("left lane", "right lane"), orientation=3)
    train(tmp_path, "--optim.batch", "2")
    environment = tmp_path / "run/environment.json"
    record = json.loads(environment.read_text(encoding="utf-8"))
    table = tmp_path / "pairs.csv"
    table.write_text("\n".join(table.read_text("utf-8").splitlines()[:-1]), encoding="utf-8")
    resume = ["train", "--resume", str(tmp_path / "run"), "--extend", "1"]

    environment.write_text(json.dumps(record | {"semraft": "0.11.0"}), encoding="utf-8")
    assert run(resume) == 2
    assert "restore its files" in capsys.readouterr().err

    # Before 0.11.0, the same files could give other pairs.
    environment.write_text(json.dumps(record | {"semraft": "0.6.0"}), encoding="utf-8")
    samples.clear()
    assert run(resume) == 0
    assert "0.6.0 began" in capsys.readouterr().err
    assert any("0.6.0 began" in text for text in json.loads(environment.read_text("utf-8"))["warnings"])
    assert is_bright_on_the_left(samples[-1])
    np.testing.assert_array_equal(samples[-1].class_ids1 == 0, LEFT)
