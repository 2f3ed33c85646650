"""Write the files of `training`, `labels` or `prediction` into the working directory.

`history.run_at_commit` runs this script with an earlier commit, so it uses only what every commit offers.
"""

import functools
import gc
import inspect
import io
import os
import pickle
import shutil
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, redirect_stdout
from dataclasses import fields, is_dataclass, replace
from importlib import import_module
from pathlib import Path
from types import ModuleType
from unittest.mock import Mock, patch

import cv2
import numpy as np
import torch
from packaging.version import Version
from torch.optim.optimizer import register_optimizer_step_post_hook

import semraft
from semraft import cli
from semraft.studies import runner
from semraft.studies.study import load_study

IS_FIRST_COMMIT = not hasattr(cli, "__path__")
HAS_LABELS = not IS_FIRST_COMMIT and semraft.__version__ != "0.1.0"
"""Whether the commit has `semraft label`. From the same version on, only documented names are promised."""
HAS_JOBS = HAS_LABELS and semraft.__version__ != "0.2.0"
"""Whether `semraft predict` writes tables and keeps its progress."""
HAS_DRIVES = HAS_JOBS and semraft.__version__ != "0.3.0"
"""Whether the commit has trajectories, depth files and `semraft adapt`."""
HAS_CAMERAS = HAS_DRIVES and semraft.__version__ != "0.4.0"
"""Whether the commit has camera files and the page of a drive."""
HAS_STILLS = HAS_CAMERAS and semraft.__version__ != "0.5.0"
"""Whether the commit has still images, runs with frozen flow, and the scores of each validation."""
HAS_CLASSES = HAS_STILLS and semraft.__version__ != "0.6.0"
"""Whether the commit has SEA-RAFT and a user's own classes, whose files `write_classes.py` writes."""
HAS_COLLAPSE = Version(semraft.__version__) >= Version("0.12.0")
"""Whether the commit diagnoses the upsampling, and removes private names from converted weights."""
HAS_TABLES = Version(semraft.__version__) >= Version("0.18.0")
"""Whether the commit evaluates a whole study, and writes the tables of a report."""
FROZEN_RUNS = {
    "segmentation": "camvid --data.root stills",
    "backbone": "camvid --data.root stills --model.backbone ./pretrained",
    "warp-occlusion": "camvid --data.train world --data.validation world --model.heads warp-occlusion "
    "--loss.terms occlusion:1,mask=flow",
}
"""The recipe and the options of each run that trains a head on a frozen flow."""
HEADS = ("decoder", "decoder-down", "occlusion")
STEPS = 5
TINY = (
    "--data.crop 64 64 --data.validation-pairs 2 --data.workers 0 --optim.batch 1 --num-updates 1 "
    "--validation-updates 1 --log-every 1 --checkpoint-every 1 --saved-pairs 1 "
    "--device cpu --precision float32"
)
WORLD = f"{TINY} --data.world.size 64 72 --data.world.scenes 4 --optim.steps {STEPS} --health-every {STEPS}"
PLAIN_FLOW = "--precision float32 --num-updates 1 --start zero --finish none"
JOB = "--objects cars.txt --fast --workers 1 --frames-per-s 10 --formats npy objects pairs"
JOB_FRAMES = 5
DRIVE_JOB = f"{JOB} trajectory depth colmap"
CAMERA_JOB = f"{JOB} report --camera camera.yaml"
ADAPT = "--objects cars.txt --steps 2 --device cpu"
STUDY_FILE = """\
from dataclasses import replace
from semraft.config import LossConfig, TermConfig
from {recipes} import RECIPES
from semraft.studies import Study

base = RECIPES["world-base"].config
world = replace(base.data.world, size=(64, 72), scenes=4)
base = replace(
    base,
    data=replace(base.data, crop=(64, 64), validation_pairs=2, workers=0, world=world),
    optim=replace(base.optim, steps=3, batch=1),
    num_updates=1, validation_updates=1, log_every=1, saved_pairs=1, device="cpu", precision="float32",
)
v1 = replace(base, loss=LossConfig(terms=(TermConfig(name="semantic-v1", weight=0.1),)))
study = Study(name="mine", about="a weaker V1", variants=dict(base=base, v1=v1), base="base", seeds=(0, 1))
"""


def command_module() -> ModuleType:
    """Return the module that defines `run` and `COMMANDS`."""
    return cli if IS_FIRST_COMMIT else import_module("semraft.cli.main")


def run(command: str, exit_code: int = 0) -> str:
    """Run a command in this process, check its exit code and return its standard output."""
    with redirect_stdout(io.StringIO()) as printed:
        assert command_module().run(command.split()) == exit_code, command
    return printed.getvalue()


def run_and_stop(command: str) -> None:
    """Run a training command and send it SIGTERM during its first step."""
    with register_optimizer_step_post_hook(lambda *_: os.kill(os.getpid(), signal.SIGTERM)):
        run(command, exit_code=1)


def made_up_images() -> np.ndarray:
    """Return two images of 64 x 72 pixels."""
    return np.random.default_rng(0).integers(0, 256, (2, 64, 72, 3), dtype=np.uint8)


def write_study(stop_last_run: bool) -> None:
    """Write the study `mine.py` into `study/`. Its runs train in this process, to save the imports."""
    recipes = "semraft.recipes" if IS_FIRST_COMMIT else "semraft.config.recipes"
    Path("mine.py").write_text(STUDY_FILE.format(recipes=recipes))
    jobs = runner.prepare(load_study(Path("mine.py")), Path("study"))
    for job in jobs:
        train = run_and_stop if stop_last_run and job is jobs[-1] else run
        train(f"train --from {os.path.relpath(job.config)} --output {os.path.relpath(job.run)}")
        job.log.touch()  # As the runner would.
    run("report study --out study/report.html")


def prepare_built_in_studies() -> None:
    """Write each built-in study's study.json and the configurations of its first seed, or check them."""
    for study in import_module("semraft.studies.catalog").STUDIES.values():
        for part in filter(None, (study, study.start)):
            runner.prepare(replace(part, seeds=part.seeds[:1]), Path("built-in", part.name))
        folder, start = Path("built-in", study.name), study.start
        while start:  # A stored study is loaded together with the starts in its folder.
            folder /= "start"
            runner.prepare(replace(start, seeds=start.seeds[:1]), folder)
            start = start.start


def write_data() -> None:
    """Write a dataset in VIPER's layout, its pack and, if the commit can, its pairs.csv and classes.csv."""
    run("data synthesize viper --layout viper --train 2 --val 2 --size 64 72")
    run("data pack viper --dataset viper --out pack --workers 1")
    if not IS_FIRST_COMMIT:
        run("data describe viper")


def made_up_labels() -> tuple[np.ndarray, np.ndarray]:
    """Return the classes and the instance ids of an image of 64 x 72 pixels that shows two cars."""
    instances = np.zeros((64, 72), np.int32)
    instances[10:30, 5:35], instances[35:60, 40:70] = 1, 300
    return np.where(instances > 0, 10, 255).astype(np.uint8), instances


def write_frames() -> None:
    """Write three frames into `frames/`."""
    Path("frames").mkdir()
    for number in range(3):
        cv2.imwrite(f"frames/{number:06}.png", np.roll(made_up_images()[0], number, axis=1))


def fixed_labels() -> AbstractContextManager[object]:
    """Replace the detector by `made_up_labels`."""
    from semraft.inference.labeling import labeler

    return patch.multiple(
        labeler.Labeler,
        create=True,
        __init__=Mock(return_value=None),
        __call__=Mock(return_value=labeler.ImageLabels(*made_up_labels())),
        description="a test",
        notice="",
    )


def write_labels_and_flow() -> None:
    """Write the folders of `semraft label` and `semraft predict`."""
    write_frames()
    with fixed_labels():
        run("label frames --out frames")
    run(f"predict frames --out flow {PLAIN_FLOW}")


def write_drive() -> None:
    """Write the frames of a camera that pans into `drive/`, and a MOT file with one car."""
    Path("drive").mkdir()
    texture = cv2.resize(made_up_images()[0][:16, :32], (128, 64), interpolation=cv2.INTER_CUBIC)
    for number in range(JOB_FRAMES):
        cv2.imwrite(f"drive/{number:06}.png", texture[:, 2 * number : 2 * number + 96])
    Path("cars.txt").write_text("".join(f"{n + 1},7,40,20,30,24,0.9,-1,-1,-1\n" for n in range(JOB_FRAMES)))


def stopped_after(pairs: int) -> AbstractContextManager[object]:
    """Interrupt a prediction job when it has written this many pairs."""
    if HAS_STILLS:
        owner, method = import_module("semraft.sequence.jobs.publisher").Publisher, "publish"
    elif HAS_CAMERAS:
        owner, method = import_module("semraft.sequence.publisher").Publisher, "publish"
    else:
        owner, method = import_module("semraft.sequence.job").Job, "_publish"
    publish = getattr(owner, method)

    def publish_some(job, *arguments: object) -> None:
        if job.progress.done == pairs:
            raise KeyboardInterrupt
        publish(job, *arguments)

    return patch.object(owner, method, publish_some)


def write_jobs() -> None:
    """Write the jobs `job-finished/` and `job-stopped/`, which is stopped after two pairs."""
    write_drive()
    run(f"predict drive --out job-finished {JOB}")
    with stopped_after(2):
        run(f"predict drive --out job-stopped {JOB}", exit_code=1)


def stream_result() -> object:
    """Return the result of a stream for the first pair of `drive/`, with the box of one car."""
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=10)
    stream.push(semraft.read_image("drive/000000.png"), objects=np.array([[40.0, 20.0, 70.0, 44.0]]))
    return stream.push(semraft.read_image("drive/000001.png"))


@contextmanager
def small_adaptation() -> Iterator[None]:
    """Let `semraft adapt` take the few pairs of `drive/`, and train and validate on little."""
    from semraft.config import changed
    from semraft.config.recipes import RECIPES, Recipe

    data = {"validation_pairs": 1, "workers": 0, "world": {"size": (64, 72), "photographs": False}}
    config = changed(RECIPES["files-adapt"].config, data=data, num_updates=1, validation_updates=1)
    with (
        patch.dict(RECIPES, {"files-adapt": Recipe("", config)}),
        patch("semraft.adaptation.adapt.MIN_PAIRS", JOB_FRAMES - 1),
        patch("semraft.adaptation.targets.MIN_PAIRS", JOB_FRAMES - 1),
    ):
        yield


def write_adaptations() -> None:
    """Write two folders of `semraft adapt`, one stopped before its targets and one in the training."""
    step = "refine_frames" if HAS_CAMERAS else "write_targets"
    with small_adaptation():
        with patch(f"semraft.adaptation.adapt.{step}", side_effect=KeyboardInterrupt):
            run(f"adapt drive --out adapt-copied {ADAPT}", exit_code=1)
        run_and_stop(f"adapt drive --out adapt-stopped {ADAPT}")


def head_outputs(head: str) -> dict[str, np.ndarray]:
    """Return the flow and the head's logits from the last checkpoint of the run `head`."""
    images = torch.from_numpy(made_up_images()).permute(0, 3, 1, 2).float()
    with torch.no_grad():
        prediction = semraft.load(f"{head}/checkpoints/last.pt", device="cpu")(images[:1], images[1:], 1)
    logits = prediction.occlusion if head.endswith("occlusion") else prediction.segmentation1
    return {"flow": prediction.flows[-1].numpy(), "logits": logits.numpy()}


def write_heads() -> None:
    """Write a stopped run for each head, and what its checkpoint predicts."""
    for head in HEADS:
        run_and_stop(f"train world-{head} {WORLD} --optim.steps 3 --output {head}")
        np.savez(f"{head}.npz", **head_outputs(head))


def write_stills() -> None:
    """Write labeled still images in CamVid's layout into `stills/`, and their pack."""
    for split in ("train", "val"):
        for number, image in enumerate(made_up_images()):
            for folder, array in ((split, image), (f"{split}annot", image[..., 0] // 24)):
                Path("stills", folder).mkdir(parents=True, exist_ok=True)
                cv2.imwrite(f"stills/{folder}/{split}_{100 * number:06}.png", array)
    run("data pack stills --dataset camvid --out stills-pack --workers 1")


def write_frozen_runs() -> None:
    """Write each of FROZEN_RUNS as a stopped run, and what its checkpoint predicts."""
    sizes = {"hidden_size": 16, "num_hidden_layers": 3, "num_attention_heads": 2}
    with import_module("semraft.models.hub").imported_transformers("the test") as library:
        backbone = library.AutoModel.from_config(library.AutoConfig.for_model("dinov2", **sizes))
        backbone.save_pretrained("pretrained")
    for name, recipe in FROZEN_RUNS.items():
        run_and_stop(f"train {recipe} {WORLD} --optim.steps 3 --output {name}")
        np.savez(f"{name}.npz", **head_outputs(name))
    shutil.rmtree("pretrained")  # A checkpoint holds its backbone.


def write_collapsed_run() -> None:
    """Write a run whose upsampling gives all weight to one neighbor, and whose logits rise in each step."""
    model = semraft.raft_tiny()
    *_, bias = model.mask_head.parameters()
    bias.data[:64] = 100
    torch.save(model.state_dict(), "saturated.pt")

    def raise_logits(optimizer, *_: object) -> None:
        for group in optimizer.param_groups:
            for parameter in group["params"]:
                if parameter.shape == bias.shape:
                    parameter.data += 0.05

    options = "--weights saturated.pt --altered half-softmax --optim.steps 10 --optim.learning-rate 1e-6"
    with register_optimizer_step_post_hook(raise_logits):
        run(f"train world-base {WORLD} {options} --output collapsed")


def write_pickled_datasets() -> None:
    """Pickle the datasets of `write_data`, with their readers."""
    places = (("viper", "viper"), ("viper", "pack"), ("files", "viper"))
    Path("datasets.pickle").write_bytes(pickle.dumps([semraft.open_dataset(*place) for place in places]))


def write_pickled_networks() -> None:
    """Pickle whole networks with heads, each with its estimate for `made_up_images`."""
    choices = [["decoder", "occlusion"]] + [["segmentation", "warp-occlusion"]] * HAS_STILLS
    models = [semraft.raft_tiny().add_heads(heads, 0).condition_on("decoder") for heads in choices]
    estimate = import_module("semraft.inference").estimate
    results = [(model, estimate(model, *made_up_images(), 1)) for model in models]
    Path("networks.pickle").write_bytes(pickle.dumps(results))


def write_pickled_dataclasses() -> None:
    """Pickle an instance of each imported dataclass, in which the value of every field is its name."""
    modules = [module for name, module in sys.modules.items() if name.startswith("semraft.")]
    kinds = {value for module in modules for value in vars(module).values() if isinstance(value, type)}
    pickles = {}
    for kind in filter(is_dataclass, kinds):
        if "__reduce__" in vars(kind) or inspect.isabstract(kind):
            continue
        record = kind.__new__(kind)
        names = [field.name for field in fields(kind)]
        for name in names:
            object.__setattr__(record, name, name)
        pickles[f"{kind.__module__}:{kind.__name__}"] = names, pickle.dumps(record)
    Path("dataclasses.pickle").write_bytes(pickle.dumps(pickles))


def write_camera_and_page() -> None:
    """Write a camera file with a stated lens and an assumed height, and a drive's page that uses it."""
    run("calibrate drive --field-of-view 90 --frames-per-s 10 --out camera.yaml")
    run(f"predict drive --out job-camera {CAMERA_JOB}")


def use_old_source() -> None:
    """Check that the earlier commit was imported, and avoid compiling the kernels that it can do without."""
    assert Path(semraft.__file__).is_relative_to(os.environ["PYTHONPATH"]), f"imported {semraft.__file__}"
    if IS_FIRST_COMMIT:
        import_module("semraft.models.encoder")._is_ours = lambda _: False
    else:
        compiled = import_module("semraft.kernels.compiled")
        compiled.has_cpu_kernel = functools.wraps(compiled.has_cpu_kernel)(lambda *_, **__: False)
    # For a few small samples, these kernels take longer to compile than to interpret.
    source = Path(semraft.__file__).parent
    patterns = ("**/monitor/data_checks.py", "ops/readings.py", "**/collisions_numba.py")
    for file in (file for pattern in patterns for file in source.glob(pattern)):
        module = import_module(".".join(file.relative_to(source.parent).with_suffix("").parts))
        for name, value in list(vars(module).items()):
            setattr(module, name, getattr(value, "py_func", value))


def write_training_files() -> None:
    """Write runs, studies and datasets."""
    run(f"train world-semantic-v1 {WORLD} --output finished")
    run_and_stop(f"train world-semantic-v1 {WORLD} --output stopped")
    np.save("flow.npy", semraft.predict(semraft.load("finished/checkpoints/last.pt"), *made_up_images(), 1))
    write_study(stop_last_run=True)
    write_data()
    on_data = f"{TINY} --model.arch tiny --optim.steps 3"
    run_and_stop(f"train viper-semantic-v1 {on_data} --data.root viper=pack --output on-pack")
    if not IS_FIRST_COMMIT:
        run_and_stop(f"train files-semantic {on_data} --data.root viper --output on-files")
        prepare_built_in_studies()
    if HAS_CAMERAS:
        write_heads()
        write_pickled_datasets()
        write_pickled_networks()
    if HAS_STILLS:
        write_stills()
        write_frozen_runs()
        run(f"train world-base {WORLD} --optim.steps 2 --validate-every 1 --output validated")
    if HAS_COLLAPSE:
        write_collapsed_run()
        run("convert backbone backbone.safetensors")


def write_prediction_files() -> None:
    """Write jobs and adaptations."""
    write_jobs()
    if HAS_DRIVES:
        run(f"predict drive --out job-drive {DRIVE_JOB}")
        Path("result.pickle").write_bytes(pickle.dumps(stream_result()))
        write_adaptations()
    if HAS_CAMERAS:
        write_camera_and_page()


def main(write: Callable[[], None]) -> None:
    """Call a function that writes files, and pickle the dataclasses that it has imported."""
    use_old_source()
    gc.set_threshold(100_000)  # As in tests/__init__.py, which a script does not import.
    with patch("os.fsync"):  # As in tests/conftest.py.
        write()
    write_pickled_dataclasses()


if __name__ == "__main__":
    kinds = {
        "training": write_training_files,
        "labels": write_labels_and_flow,
        "prediction": write_prediction_files,
    }
    main(kinds[sys.argv[1]])
