"""Weights from Hugging Face. They are downloaded from a server on loopback that the tests start."""

import hashlib
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import torch
from huggingface_hub import constants, file_download

import semraft
from semraft.cli import main
from semraft.models.hub import load_from_hub
from semraft.storage.shipped import catalog, public, weights_file
from tests.patience import PATIENCE_S
from tests.unit.storage.shipped.server import QuietHandler, serve

CONTENT = weights_file("small").read_bytes()
SPRING = "MemorySlices/Tartan-C-T-TSKH-spring540x960-M"


@dataclass
class Hub:
    url: str
    behavior: str = "serve"
    requests: list[str] = field(default_factory=list)


@pytest.fixture
def hub(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Hub]:
    """A server whose repositories all hold the included weights."""

    class Handler(QuietHandler):
        def do_HEAD(self) -> None:
            state.requests.append(self.path)
            if state.behavior == "silent":
                self.stay_silent()
                return
            status = {"RepoNotFound": 401, "EntryNotFound": 404, "busy": 503}.get(state.behavior, 200)
            self.send_response(status if "/resolve/" in self.path else 404)
            if status != 200:
                self.send_header("X-Error-Code", state.behavior)
            if state.behavior != "login page":
                self.send_header("X-Repo-Commit", "a" * 40)
                self.send_header("ETag", hashlib.sha256(CONTENT).hexdigest())
            self.send_header("Content-Length", str(len(CONTENT)))
            self.end_headers()

        def do_GET(self) -> None:
            if "/resolve/" not in self.path:
                self.send_error(404)
                return
            self.do_HEAD()
            self.wfile.write(CONTENT[:1000] if state.behavior == "cut off" else CONTENT)

    with serve(Handler) as address:
        state = Hub(address)
        template = constants.HUGGINGFACE_CO_URL_TEMPLATE.replace(constants.ENDPOINT, state.url)
        for module in (constants, file_download):  # Older clients keep a copy.
            monkeypatch.setattr(module, "HUGGINGFACE_CO_URL_TEMPLATE", template, raising=False)
        assert file_download.hf_hub_url("some/flow", "file").startswith(state.url)
        monkeypatch.setattr(constants, "ENDPOINT", state.url)
        monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path / "home" / "hub"))
        monkeypatch.setattr(constants, "HF_HUB_DISABLE_TELEMETRY", True)
        monkeypatch.setattr(constants, "HF_HUB_DISABLE_IMPLICIT_TOKEN", True)
        monkeypatch.setattr(constants, "HF_HUB_OFFLINE", False)
        monkeypatch.setattr(constants, "HF_HUB_ETAG_TIMEOUT", PATIENCE_S)
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        monkeypatch.chdir(tmp_path)
        yield state


@pytest.mark.extended
@pytest.mark.parametrize(("name", "repository"), [("sea-raft-spring", SPRING), ("some/flow", "some/flow")])
def test_a_name_is_downloaded_once(hub: Hub, name: str, repository: str) -> None:
    assert weights_file(name).read_bytes() == CONTENT
    assert hub.requests[0] == f"/{repository}/resolve/main/model.safetensors"
    hub.requests.clear()
    assert weights_file(repository) == weights_file(name)
    assert not hub.requests


def test_every_path_into_the_cache_loads(hub: Hub) -> None:
    file = weights_file(SPRING)
    expected = semraft.load().state_dict()
    for path in (file, file.parent, file.parents[2], file.resolve()):
        torch.testing.assert_close(semraft.load(path).state_dict(), expected, rtol=0, atol=0)
    for path in (file, file.parent, file.parents[2]):
        assert public.identify(str(path)) is catalog.NAMED["sea-raft-spring"]


@pytest.mark.extended
def test_the_variables_of_hugging_face_apply(hub: Hub, tmp_path: Path) -> None:
    def fetch(offline: str) -> subprocess.CompletedProcess[str]:
        variables = {
            name: value for name, value in os.environ.items() if not name.startswith(("HF_", "HUGGING"))
        }
        variables |= {"HF_ENDPOINT": hub.url, "HF_HOME": str(tmp_path / "other"), "HF_HUB_OFFLINE": offline}
        variables["HF_HUB_DISABLE_TELEMETRY"] = "1"
        code = "from semraft.storage.shipped import weights_file; print(weights_file('sea-raft-things'))"
        command = [sys.executable, "-c", code]
        return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=PATIENCE_S)

    assert "HF_HUB_OFFLINE is set, and it is not in the cache /" in fetch("1").stderr
    assert not hub.requests
    path = fetch("0").stdout
    assert path.startswith(str(tmp_path / "other" / "hub"))
    assert fetch("1").stdout == path


@pytest.mark.parametrize(
    ("behavior", "reason"),
    [
        ("RepoNotFound", "does not exist"),
        ("EntryNotFound", "no model.safetensors"),
        ("busy", "503"),
        ("silent", "timed out"),
        ("login page", "proxy"),
    ],
)
def test_a_failed_download_is_one_line_and_is_not_retried(
    hub: Hub, behavior: str, reason: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    hub.behavior = behavior
    if behavior == "silent":
        monkeypatch.setattr(public, "TIMEOUT_S", 0.05)
    assert main.run(["convert", "sea-raft-spring", "out.pt"]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert f"{hub.url}/{SPRING}" in line
    assert reason in line
    assert len(set(hub.requests)) == len(hub.requests)


@pytest.mark.parametrize("is_model", [False, True])
def test_a_failed_download_names_its_innermost_error(hub: Hub, is_model: bool, monkeypatch) -> None:
    def fail(*arguments, **options):
        try:
            raise OverflowError("timeout is too large")
        except OverflowError as error:
            raise OSError("We couldn't connect. Check your network.") from error

    monkeypatch.setattr("huggingface_hub.hf_hub_download", fail)
    monkeypatch.setattr("semraft.models.hub.find_file", lambda *arguments: None)
    monkeypatch.setattr("semraft.models.hub.imported_transformers", nullcontext)
    with pytest.raises((OSError, ValueError), match="OverflowError: timeout is too large"):
        load_from_hub(SPRING, "a test", fail) if is_model else weights_file(SPRING)


def test_an_interrupted_download_is_not_cached(hub: Hub, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("time.sleep", lambda _: None)
    hub.behavior = "cut off"
    with pytest.raises(OSError, match="cannot download"):
        weights_file(SPRING)
    hub.behavior = "serve"
    assert weights_file(SPRING).read_bytes() == CONTENT


@pytest.mark.parametrize("name", ["runs/mine", "trials/mine", "some/mine.pth", "./some/mine", "a/b/c"])
def test_a_missing_path_is_not_sent_to_the_server(hub: Hub, name: str) -> None:
    Path("trials").mkdir()
    with pytest.raises(ValueError, match=r"unknown weights .* existing file"):
        weights_file(name)
    assert not hub.requests


@pytest.mark.parametrize("name", ["models/detector", "./some/detector", "a/b/c"])
def test_a_missing_folder_of_a_detector_is_not_sent_either(hub: Hub, name: str) -> None:
    with pytest.raises(ValueError, match="folder does not exist"):
        load_from_hub(name, "the test", lambda _, place: place)
    assert not hub.requests


@pytest.mark.extended
def test_a_detector_that_the_server_lacks_is_asked_for_once(hub: Hub) -> None:
    assert load_from_hub("some/detector", "the test", lambda _, place: place) == "some/detector"
    hub.behavior = "RepoNotFound"
    with pytest.raises(ValueError, match="repository does not exist"):
        load_from_hub("some/detector", "the test", lambda _, place: place)
    assert hub.requests == ["/some/detector/resolve/main/config.json"] * 2


def test_a_name_that_is_neither_path_nor_repository_says_both(hub: Hub) -> None:
    hub.behavior = "RepoNotFound"
    with pytest.raises(ValueError, match=r"path does not exist.*repository does not exist"):
        weights_file("trials/mine")


@pytest.mark.parametrize("file", ["model.safetensors", "checkpoints/last.pt"])
def test_only_a_folder_with_weights_takes_precedence_over_a_name(hub: Hub, file: str) -> None:
    folder = Path("sea-raft-things")
    (folder / file).parent.mkdir(parents=True)
    assert weights_file(folder.name) != folder
    (folder / file).touch()
    assert weights_file(folder.name) == folder
