"""Public weights by name. They are downloaded from a server on loopback that the tests start."""

import hashlib
import io
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest
import torch

import semraft
from semraft.cli import main
from semraft.models.layouts import revert
from semraft.storage.shipped import public, weights_file
from tests.parity.torchvision_shim import optical_flow
from tests.unit.storage.shipped.server import QuietHandler, serve


@dataclass
class Mirror:
    url: str
    cached: Path
    content: bytes
    behavior: str = "serve"
    requests: list[str] = field(default_factory=list)


@pytest.fixture(scope="module")
def content() -> bytes:
    """The included weights in torchvision's layout."""
    file = io.BytesIO()
    torch.save(revert(semraft.load().state_dict(), "torchvision", "small"), file)
    return file.getvalue()


@pytest.fixture
def mirror(content: bytes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Mirror]:
    """A server of `content` under the name raft-small."""

    class Handler(QuietHandler):
        def do_GET(self) -> None:
            state.requests.append(self.path)
            if state.behavior == "silent":
                self.stay_silent()
                return
            if state.behavior == "not found":
                self.send_error(404)
                return
            body = b"<html>Please log in</html>" if state.behavior == "other file" else content
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body[:1000] if state.behavior == "cut off" else body)

    with serve(Handler) as address:
        known = replace(public.NAMED["raft-small"], sha256=hashlib.sha256(content).hexdigest()[:8])
        url = f"{address}/models"
        state = Mirror(
            f"{url}/{known.file}", tmp_path / "torch" / "hub" / "checkpoints" / known.file, content
        )
        monkeypatch.setitem(public.NAMED, "raft-small", known)
        monkeypatch.setenv(public.MIRROR_VARIABLE, url)
        monkeypatch.setenv("TORCH_HOME", str(tmp_path / "torch"))
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        monkeypatch.chdir(tmp_path)
        yield state


@pytest.mark.extended
def test_weights_are_downloaded_once_into_the_cache_of_torch(mirror: Mirror) -> None:
    first, second = semraft.load("raft-small"), semraft.load("raft-small")
    assert mirror.requests == ["/models/raft_small_C_T_V2-01064c6d.pth"]
    assert mirror.cached.read_bytes() == mirror.content
    for model in (first, second):
        torch.testing.assert_close(model.state_dict(), semraft.load().state_dict(), rtol=0, atol=0)


@pytest.mark.parametrize("behavior", ["not found", "other file", "cut off", "silent"])
def test_a_failed_download_names_the_address_and_the_path(
    mirror: Mirror, behavior: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    mirror.behavior = behavior
    if behavior == "silent":
        monkeypatch.setattr(public, "TIMEOUT_S", 0.05)
    assert main.run(["train", "world-base", "--model.weights", "raft-small", "--output", "run"]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert mirror.url in line
    assert str(mirror.cached) in line
    assert not list(mirror.cached.parent.iterdir())
    assert not Path("run").exists()

    mirror.cached.write_bytes(mirror.content)  # This is what the message asks for.
    assert semraft.load("raft-small").arch == "small"


def test_a_corrupt_file_in_the_cache_is_rejected(mirror: Mirror) -> None:
    mirror.cached.parent.mkdir(parents=True)
    mirror.cached.write_bytes(mirror.content[:-1])
    with pytest.raises(OSError, match="corrupt") as error:
        semraft.load("raft-small")
    assert str(mirror.cached) in str(error.value)


def test_a_file_takes_precedence_over_a_name_but_a_folder_does_not(mirror: Mirror) -> None:
    Path("raft-large").write_bytes(mirror.content)
    Path("raft-small").mkdir()
    assert weights_file("raft-large") == Path("raft-large")
    assert weights_file("raft-small") == mirror.cached


def test_a_renamed_file_is_recognized_by_its_digest(mirror: Mirror) -> None:
    Path("start.pth").write_bytes(mirror.content)
    Path("raft-kitti.pth").write_bytes(b"something else")
    assert public.identify("start.pth") is public.NAMED["raft-small"]
    assert public.identify("raft-kitti.pth") is None


def test_addresses_and_digests_are_those_of_torchvision(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(public.MIRROR_VARIABLE)
    large, small = optical_flow.Raft_Large_Weights, optical_flow.Raft_Small_Weights
    assert {public.url_of(known) for known in public.TORCHVISION_FILES} == {w.url for w in (*large, *small)}
    assert {name: public.url_of(known) for name, known in public.NAMED.items() if not known.repository} == {
        "raft-things": large.C_T_V1.url,
        "raft-large": large.DEFAULT.url,
        "raft-kitti": large.C_T_SKHT_K_V2.url,
        "raft-small": small.DEFAULT.url,
    }
