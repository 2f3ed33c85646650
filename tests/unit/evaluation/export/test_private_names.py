"""Converted weights do not name the folder of a decoder's backbone."""

import json

import pytest
import torch

from semraft.evaluation.export.private_names import portable_tensors
from semraft.storage.hashes import digest_name


@pytest.mark.parametrize(
    ("name", "expected"), [("/acme/dino", digest_name("/acme/dino")), ("facebook/dinov2-small",) * 2]
)
def test_a_backbone_keeps_only_a_public_name(name, expected):
    described = {"name": name, "config": {"_name_or_path": "/acme/cache", "hidden_size": 16}}
    tensors = {"backbone.description": torch.tensor(list(json.dumps(described).encode()), dtype=torch.uint8)}
    twice = portable_tensors(portable_tensors(tensors))["backbone.description"]
    assert json.loads(bytes(twice.tolist())) == {
        "name": expected,
        "config": {"_name_or_path": "", "hidden_size": 16},
    }
