"""Training runs tracked with the real ClearML SDK, offline and against a mock server on loopback."""

import json
import os
import socket
import subprocess
import sys
import zipfile
from types import SimpleNamespace

import pytest

from semraft.runs.directory import Tracker
from semraft.runs.foreign.curves import find_curve_files, read_curves
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.folder import store_study
from semraft.training.progress.clearml_layout import hyperparameters, plot_title, study_tags
from tests.patience import PATIENCE_S
from tests.unit.training.progress.clearml_runs import DIVERGES, IN_A_STUDY, STEPS, STOP_STEP

pytest.importorskip("clearml", reason="needs the extra `clearml`")
from tests.unit.training.progress.clearml_server import Server

pytestmark = pytest.mark.extended


def run_scenario(name, folder, **variables):
    """Run a function of clearml_runs.py. The mock is the proxy for every host, so no request leaves it."""
    server = Server()
    with socket.socket() as closed:  # Bound but not listening: only the proxy can answer for this address.
        closed.bind(("127.0.0.1", 0))
        host = f"127.0.0.1:{closed.getsockname()[1]}"
        inherited = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(("CLEARML", "TRAINS")) and not name.lower().endswith("_proxy")
        }
        environment = {
            **inherited,
            **dict.fromkeys(("CLEARML_API_HOST", "CLEARML_WEB_HOST", "CLEARML_FILES_HOST"), f"http://{host}"),
            **dict.fromkeys(("http_proxy", "https_proxy"), server.url),
            "CLEARML_API_ACCESS_KEY": "key",
            "CLEARML_API_SECRET_KEY": "secret",
            "HOME": str(folder),
            "OMP_NUM_THREADS": "1",
            **variables,
        }
        command = [sys.executable, "-m", "tests.unit.training.progress.clearml_runs", name, str(folder)]
        try:
            done = subprocess.run(
                command, env=environment, capture_output=True, text=True, timeout=PATIENCE_S, process_group=0
            )
        finally:
            server.shutdown()
            server.server_close()
    output = done.stdout + done.stderr
    (folder / "output.txt").write_text(output)
    assert done.returncode == 0, output[-3000:]
    assert "Traceback" not in output
    assert "were not uploaded" not in output
    codes = json.loads((folder / "codes.json").read_text("utf-8"))
    return SimpleNamespace(folder=folder, server=server, host=host, codes=codes, stderr=done.stderr)


@pytest.fixture(scope="module")
def online(tmp_path_factory):
    return run_scenario("online", tmp_path_factory.mktemp("online"))


@pytest.fixture(scope="module")
def offline(tmp_path_factory):
    return run_scenario("offline", tmp_path_factory.mktemp("offline"), CLEARML_OFFLINE_MODE="1")


def task_of(online, run):
    return online.server.tables["tasks"][(online.folder / run / "clearml" / "task.txt").read_text("utf-8")]


def events_of(online, run, kind):
    task = task_of(online, run)["id"]
    return [event for event in online.server.events if (event["task"], event["type"]) == (task, kind)]


def session_of(run):
    """Return the task and the events of the only offline session of a run."""
    (path,) = (run / "clearml").glob("*.zip")
    with zipfile.ZipFile(path) as session:
        lines = session.read("metrics.jsonl").decode().splitlines()
        return json.loads(session.read("task.json")), [event for line in lines for event in json.loads(line)]


@pytest.mark.slow
def test_a_report_reads_the_scalars_that_the_sdk_returns(tmp_path):
    run_scenario("scalars", tmp_path)
    (curves,) = read_curves(find_curve_files((tmp_path / "codes.json").rename(tmp_path / "v1-seed3.json")))
    assert (curves.run.name, curves.others[5000]) == ("v1-seed3", {"loss/semantic": 2})
    assert {split: rows[10000] for split, rows in curves.logged.items()} == {
        "train": {"1px": 0.5, "epe": 1},
        "val": {"epe": 4},
        "kitti": {"epe_image_mean": 3},
        "kitti-test": {"epe_image_mean": 7},
    }


def test_the_status_follows_the_outcome(online):
    assert [online.codes[name] for name in ("stopped", "resumed", "diverged")] == [1, 0, 1]
    changes = [status for status in online.server.statuses if status != "in_progress"]
    assert changes[:3] == ["stopped", "completed", "failed"]
    assert "not finite" in task_of(online, DIVERGES)["status_message"]


def test_a_resumed_run_continues_its_task_without_a_gap(online):
    """SIGTERM goes to the whole process group, as it does under SLURM."""
    lines = [
        json.loads(line) for line in (online.folder / "a" / "metrics.jsonl").read_text("utf-8").splitlines()
    ]
    scalars = events_of(online, "a", "training_stats_scalar")
    for name, split, metric in (("1px", "train", "1px"), ("kitti-epe", "kitti", "epe_image_mean")):
        reported = sorted((e["iter"], e["value"]) for e in scalars if e["metric"] == e["variant"] == name)
        assert reported == [(line["step"], line[metric]) for line in lines if line["split"] == split]
    assert [e["iter"] for e in scalars if e["metric"] == "kitti-f1"] == [2, 4, STEPS]


def test_scalars_are_grouped_under_a_few_titles(online):
    scalars = [e for e in events_of(online, "a", "training_stats_scalar") if e["metric"][0] != ":"]
    assert len({event["variant"] for event in scalars}) > 100
    assert len({event["metric"] for event in scalars}) <= 16


def test_project_hyperparameters_and_console_are_recorded(online):
    task = task_of(online, "a")
    assert online.server.tables["projects"][task["project"]]["name"] == "my project"
    assert task["hyperparams"]["optim"]["steps"]["value"] == str(STEPS)
    assert task["hyperparams"]["loss"]["terms.matching.weight"]["value"] == "0.5"
    assert task["hyperparams"]["General"]["seed"]["value"] == "0"
    assert any(f"step {STEPS}: " in event["msg"] for event in events_of(online, "a", "log"))


def test_every_validation_has_flow_images(online):
    images = events_of(online, "a", "training_debug_image")
    expected = [(split, step) for split in ("kitti", "world-val") for step in (2, 4, STEPS)]
    assert sorted((event["metric"], event["iter"]) for event in images) == expected
    assert len({event["url"] for event in images}) == len(images)


def test_the_best_checkpoint_is_the_only_output_model(online):
    (output,) = task_of(online, "a")["models"]["output"]
    models = [row for row in online.server.tables["models"].values() if row["name"] == "a"]
    assert [row["id"] for row in models] == [output["model"]]
    assert models[0]["uri"].endswith("/best.pt")
    best = (online.folder / "a" / "checkpoints" / "best.pt").read_bytes()
    uploads = [body for body in online.server.uploads if b"/best.pt" in body[:1000]]
    assert len(uploads) == 2  # When the run was stopped, and when it was finished.
    assert best in uploads[-1]


def test_an_abort_in_the_web_interface_saves_the_run(online):
    assert online.codes["aborted"] == 1
    assert (online.folder / "aborted" / "checkpoints" / "last.pt").exists()
    assert task_of(online, "aborted")["status"] == "stopped"


def test_only_the_configured_host_is_contacted(online):
    """By default, the ClearML SDK contacts another server to check for updates."""
    assert online.server.hosts == {online.host}


def test_without_a_reachable_server_the_session_is_stored(online):
    assert online.codes["unreachable"] == 0
    assert online.stderr.count("no ClearML server") == 1
    assert session_of(online.folder / IN_A_STUDY)[0]["status"] == "completed"


def test_the_task_of_a_study_is_tagged_and_keeps_its_name(online):
    task, _ = session_of(online.folder / IN_A_STUDY)
    assert (task["project_name"], task["name"]) == ("semraft", "base-seed0")
    assert sorted(task["tags"]) == ["second-try", "smoke"]
    assert not task_of(online, "a").get("tags")


def test_a_start_has_the_tag_of_its_study(tmp_path):
    store_study(tmp_path / "real", STUDIES["real"])
    store_study(tmp_path / "real/start", STUDIES["real"].start)
    assert study_tags(tmp_path / "real/start/runs/base-seed100") == ["real"]


@pytest.mark.slow
def test_offline_mode_is_respected_and_sigterm_loses_nothing(offline):
    assert not offline.server.hosts
    task, events = session_of(offline.folder / "a")
    assert [event["iter"] for event in events if event["metric"] == "1px"] == [*range(1, STOP_STEP + 2)]
    artifacts = {artifact["key"] for artifact in task["execution"]["artifacts"]}
    assert artifacts >= {"config.json", "environment.json", "metrics.jsonl", "per_sample.csv"}
    (model,) = task["offline_output_models"]
    assert model["weights"]["register_uri"] == (offline.folder / "a" / "checkpoints" / "best.pt").as_uri()
    assert (task["status"], task["tags"]) == ("stopped", ["stopped"])


@pytest.mark.slow
def test_an_open_offline_session_is_in_the_run_directory(offline):
    """A killed run must not leave its session in the home folder of a cluster node."""
    assert offline.codes["open sessions"] == 1
    assert not list(offline.folder.rglob("offline-*/"))


@pytest.mark.slow
def test_an_offline_session_can_be_imported(offline, tmp_path):
    (path,) = (offline.folder / "a" / "clearml").glob("*.zip")
    server = run_scenario("upload", tmp_path, SESSION=str(path)).server
    (task,) = server.tables["tasks"].values()
    assert task["hyperparams"]["optim"]["steps"]["value"] == str(STEPS)
    assert len([event for event in server.events if event.get("metric") == "1px"]) == STOP_STEP + 1
    (model,) = server.tables["models"].values()
    assert model["uri"].endswith("/best.pt")


def test_rejected_credentials_are_one_line(online):
    assert online.codes["rejected"] == 2
    assert "clearml-init" in online.stderr
    assert not (online.folder / "rejected").exists()


@pytest.mark.parametrize(
    ("scalar", "title"),
    [
        ("semantic_loss", "train loss"),
        ("viper-val-miou_pct", "viper-val heads"),
        ("viper-val-covered_f1_pct", "viper-val heads"),
        ("viper-val-iou_pct_road", "viper-val details"),
        ("flow_loss_iter_003", "train details"),
        ("kitti-epe-pooled", "kitti error"),
        ("kitti-2012-f1", "kitti-2012 error"),
        ("virtual-kitti-val-1px", "virtual-kitti-val accuracy"),
        ("viper-train-epe", "viper-train error"),
        ("health-share_pct_semantic-v1", "health"),
    ],
)
def test_plot_titles(scalar, title):
    assert plot_title(scalar, title.split()[0]) == title


@pytest.mark.parametrize("split", ["kitti-raw-val", "my_data-val", "pulse-val", "night-train-val"])
def test_a_curve_is_drawn_under_its_split(split, tmp_path):
    titles = []
    writer = SimpleNamespace(
        add_to_group=lambda group, name, *_: titles.append(plot_title(name, group)),
        close=list,
    )
    with Tracker(tmp_path, 1, [writer]) as tracker:
        tracker.log(1, split, {"epe": 1.0})
    assert titles == [f"{split} error"]


def test_a_term_has_the_same_hyperparameters_at_any_position():
    v1, other = {"name": "semantic-v1", "weight": 0.5}, {"name": "census", "options": {"radius_px": 3}}
    one, two = (hyperparameters({"loss": {"terms": terms}}) for terms in ([v1], [other, v1]))
    assert one["loss/terms.semantic-v1.weight"] == two["loss/terms.semantic-v1.weight"] == 0.5
    assert two["loss/terms.census.options.radius_px"] == 3
