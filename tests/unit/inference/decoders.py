"""A network whose decoder reads the classes from the colors, so that tests know the right answer."""

import torch

import semraft
from semraft.ops.class_lists import COMMON_LIST


def color_network(training_height=0, classes=COMMON_LIST):
    """Return a tiny RAFT that picks the class of the nearest color. `seen` lists the sizes that it got."""

    def segment(images):
        model.seen.append(tuple(images.shape[2:]))
        colors = torch.tensor([entry.color for entry in classes])[:, :, None, None]
        return -(images[:, None] - colors).abs().sum(dim=2) / 30

    model = random_network()
    model.decoder = torch.nn.Identity()
    model.decoder.register_parameter("weight", torch.nn.Parameter(torch.zeros(1)))
    model.decoder.training_height = training_height
    model.decoder.class_list = classes
    model.segment = segment
    model.seen = []
    return model


def random_network(*heads):
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(0)
        model = semraft.raft_tiny().add_heads(heads, seed=0).eval()
    model.validation_updates = 1
    return model
