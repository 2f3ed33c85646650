"""A function that predicts neither obeys nor changes the state of the program that calls it."""

import copy
import ctypes
import multiprocessing
import pickle
import sys
import tempfile
import threading
import warnings
from concurrent.futures import ThreadPoolExecutor
from functools import cache, partial
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch
from threadpoolctl import ThreadpoolController

import semraft
from semraft.models.custom import as_network
from semraft.models.running.network import network_turn
from semraft.runtime import misfit
from tests.patience import PATIENCE_S
from tests.preloaded import wait_for_exit
from tests.systems import needs_linux
from tests.torch_state import default_type, with_threads
from tests.unit.inference.decoders import random_network
from tests.unit.models.networks import count_flops

pytestmark = [pytest.mark.extended, pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")]

# BLAS may round differently on another thread or at another address. These are torch's tolerances of float32.
assert_close = partial(np.testing.assert_allclose, rtol=1.3e-6, atol=1e-5)


@cache
def dataset():
    return semraft.open_dataset("world", split="val", size=(64, 96))


@cache
def pair():
    sample = dataset()[0]
    return sample.image1, sample.image2


@cache
def blas():
    return ThreadpoolController().select(user_api="blas")


def push_pair(stream):
    return [stream.push(image) for image in pair()][-1].flow


def predict_files(model):
    with tempfile.TemporaryDirectory() as folder:
        clip = Path(folder, "clip")
        clip.mkdir()
        for number, image in enumerate((*pair(), pair()[0])):
            cv2.imwrite(str(clip / f"{number}.png"), image)
        semraft.predict_files(model, clip, Path(folder, "out"), formats=["flo"], finish="none", workers=2)
        return np.frombuffer(min(Path(folder).rglob("*.flo")).read_bytes(), np.float32)


CALLS = {
    "predict": lambda model: semraft.predict(model, *pair()),
    "estimate": lambda model: semraft.estimate(model, *pair(), backward=True).backward_flow,
    "segment": lambda model: semraft.segment(model, pair()[0], probabilities=True),
    "refine_flow": lambda model: semraft.refine_flow(*pair(), semraft.predict(model, *pair())),
    "estimate_scene": lambda model: semraft.estimate_scene(*pair(), semraft.predict(model, *pair())).flow,
    "evaluate": lambda model: semraft.evaluate(model, dataset(), pairs=1, device="cpu").metrics["epe"],
    "Stream": lambda model: push_pair(semraft.Stream(model, finish="none")),
    "predict_files": predict_files,
}


@pytest.fixture
def two_threads():
    before = cv2.getNumThreads()
    cv2.setNumThreads(2)
    with with_threads(2), blas().limit(limits=2):
        yield
    cv2.setNumThreads(before)


def read_state(model):
    with ThreadPoolExecutor(1) as new_thread:
        default_threads = new_thread.submit(torch.get_num_threads).result()
    return {
        "threads": (torch.get_num_threads(), default_threads, cv2.getNumThreads(), blas().info()),
        "modes": [module.training for module in model.modules()],
        "statistics": [buffer.tolist() for buffer in model.buffers()],
        "torch": (torch.is_autocast_enabled("cpu"), torch.is_grad_enabled(), torch.get_default_dtype()),
        "generator": torch.get_rng_state().tolist(),
        "warnings": list(warnings.filters),
    }


def with_first_step(model, step):
    """Return a network with the same layers, which calls a function before it encodes a frame."""

    def features(image):
        step()
        return model.features(image)

    other = copy.copy(model)
    other.features = features
    return other


def overlap(call, model):
    """Return the results of two calls, of which the first ends while the second is inside the network."""
    first_inside, second_inside, first_done = (threading.Event() for _ in range(3))

    def run(inside, awaited):
        def pause():
            inside.set()
            assert awaited.wait(PATIENCE_S)

        return call(with_first_step(model, pause)), torch.get_num_threads()

    with ThreadPoolExecutor(2) as pool:
        first = pool.submit(run, first_inside, second_inside)
        first.add_done_callback(lambda _: first_done.set())
        assert first_inside.wait(PATIENCE_S)
        second = pool.submit(run, second_inside, first_done)
        return first.result(), second.result()


@pytest.mark.usefixtures("two_threads")
@pytest.mark.parametrize("name", CALLS)
def test_a_call_neither_obeys_nor_changes_the_callers_state(name):
    call = CALLS[name]
    model = random_network("segmentation")
    model.feature_encoder.stem_norm = torch.nn.BatchNorm2d(model.feature_encoder.stem.out_channels)
    model.train().update_block.eval()
    expected = call(with_first_step(model, lambda: None))

    with torch.autocast("cpu", torch.bfloat16), default_type(torch.float64), torch.device("meta"):
        before = read_state(model)
        assert_close(call(with_first_step(model, lambda: None)), expected)
        assert read_state(model) == before

    before = read_state(model)
    for result, threads in overlap(call, model):
        assert_close(result, expected)
        assert threads == 2
    assert read_state(model) == before

    with pytest.raises(ZeroDivisionError):
        call(with_first_step(model, lambda: 1 / 0))
    assert read_state(model) == before


@pytest.mark.parametrize("dtype", [torch.float64, torch.bfloat16])
@torch.no_grad()
def test_loaded_weights_and_new_heads_have_float32_under_any_default_type(dtype):
    original = random_network()
    images = torch.from_numpy(np.stack(pair())).permute(0, 3, 1, 2).split(1)
    expected = original(*images, 1).flow
    with default_type(dtype):
        model = semraft.load(original.state_dict()).add_heads(["occlusion"], 0)
        torch.testing.assert_close(model(*images, 1).flow, expected)
        torch.testing.assert_close(model(*(image.double() for image in images), 1).flow, expected)


def test_a_default_device_does_not_reach_the_trial_the_batches_or_a_named_device():
    with torch.device("meta"):
        assert not misfit(torch.device("cpu"))
        assert semraft.collate([dataset()[0]]).image1.is_cpu
        assert all(weight.is_cpu for weight in semraft.load(device="cpu").parameters())
        assert torch.empty(0).is_meta


def test_weights_in_half_precision_keep_the_autocast_that_they_need():
    model = random_network().bfloat16()
    expected = semraft.predict(model, *pair(), precision="bfloat16")
    with torch.autocast("cpu", torch.bfloat16):
        np.testing.assert_allclose(semraft.predict(model, *pair()), expected, atol=0.1)


def test_a_flop_counter_sees_both_pairs_of_a_job():
    model = random_network()
    of_pair = count_flops(lambda: semraft.predict(model, *pair()))
    assert count_flops(lambda: predict_files(model)) == 2 * of_pair > 0


def test_a_new_stream_can_be_pickled():
    stream = semraft.Stream(random_network("segmentation"), finish="none")
    assert_close(push_pair(pickle.loads(pickle.dumps(stream))), push_pair(stream))


def call_in_native_threads(models):
    """Predict as in the callback of a camera's driver, and end the process."""
    torch.set_num_threads(1)
    calls = [partial(CALLS[name], model) for model in models for name in ("predict", "predict_files")]
    results = []
    on_frame = ctypes.CFUNCTYPE(None, ctypes.py_object)(lambda call: results.append(call()))
    libc = ctypes.CDLL(None)
    thread = ctypes.c_ulong()
    for call in calls:
        libc.pthread_create(ctypes.byref(thread), None, on_frame, ctypes.py_object(call))
        libc.pthread_join(thread, None)
    sys.exit(len(calls) - len(results))


class Difference(torch.nn.Module):
    def forward(self, image1, image2, num_updates):
        return (image2 - image1)[:, :2] / 255


@needs_linux("a fork")
@pytest.mark.filterwarnings("ignore:.*multi-threaded")
@pytest.mark.usefixtures("two_threads")
def test_native_threads_of_a_forked_child_predict_while_the_parent_is_busy():
    models = random_network(), Difference()
    predict_files(models[0])
    cv2.resize(np.zeros((1080, 1920, 3), np.uint8), (1280, 720))  # This starts OpenCV's threads.
    child = multiprocessing.get_context("fork").Process(target=call_in_native_threads, args=(models,))
    with network_turn(as_network(models[1])):
        child.start()
    assert wait_for_exit(child) == 0
