"""SEA-RAFT layer by layer, on a state dict with the authors' names. It shares no layer with semraft's."""

import torch
from torch.distributions import Categorical, Laplace, MixtureSameFamily
from torch.nn import functional as F

from semraft.models.correlation import lookup, pyramid
from semraft.models.refinement import cell_positions
from semraft.models.update import upsample_convex


class PlainSeaRAFT:
    def __init__(self, state, batch_statistics=False):
        self.state = state
        self.batch_statistics = batch_statistics

    def weights(self, name):
        return self.state[f"{name}.weight"], self.state[f"{name}.bias"]

    def conv(self, name, x, stride=1):
        weight, bias = self.weights(name)
        return F.conv2d(x, weight, bias, stride, weight.shape[2] // 2, groups=x.shape[1] // weight.shape[1])

    def norm(self, name, x):
        statistics = (self.state[f"{name}.running_{kind}"].clone() for kind in ("mean", "var"))
        return F.batch_norm(x, *statistics, *self.weights(name), self.batch_statistics)

    def encode(self, name, x):
        x = self.norm(f"{name}.bn1", self.conv(f"{name}.conv1", x, 2)).relu()
        blocks = {".".join(key.split(".")[:3]) for key in self.state if key.startswith(f"{name}.layer")}
        for block in sorted(blocks):
            stride = 2 if block.endswith(("layer2.0", "layer3.0")) else 1
            y = self.norm(f"{block}.bn1", self.conv(f"{block}.conv1", x, stride)).relu()
            y = self.norm(f"{block}.bn2", self.conv(f"{block}.conv2", y)).relu()
            if stride == 2:
                x = self.norm(f"{block}.bn3", self.conv(f"{block}.downsample.0", x, 2))
            x = (x + y).relu()
        return self.conv(f"{name}.final_conv", x)

    def update(self, hidden, context, correlation, flow):
        name = "update_block.encoder.conv"
        seen = self.conv(f"{name}c2", self.conv(f"{name}c1", correlation).relu()).relu()
        moved = self.conv(f"{name}f2", self.conv(f"{name}f1", flow).relu()).relu()
        motion = self.conv(name, torch.cat([seen, moved], 1)).relu()
        for block in ("update_block.refine.0", "update_block.refine.1"):
            x = torch.cat([hidden, context, motion, flow], 1)
            y = self.conv(f"{block}.dwconv", x).movedim(1, -1)
            y = F.layer_norm(y, [384], *self.weights(f"{block}.norm"), 1e-6)
            y = F.gelu(F.linear(y, *self.weights(f"{block}.pwconv1")))
            y = F.linear(y, *self.weights(f"{block}.pwconv2")) * self.state[f"{block}.gamma"]
            hidden = self.conv(f"{block}.final", x + y.movedim(-1, 1))
        return hidden

    def head(self, name, hidden):
        return self.conv(f"{name}.2", self.conv(f"{name}.0", hidden).relu())

    def __call__(self, image1, image2, iterations):
        """Yield each flow together with its mixture, as six channels."""
        rows, columns = (-side % 8 for side in image1.shape[2:])
        padding = columns // 2, (columns + 1) // 2, rows // 2, (rows + 1) // 2
        images = [F.pad(image / 127.5 - 1, padding, "replicate") for image in (image1, image2)]
        hidden, context = self.conv("init_conv", self.encode("cnet", torch.cat(images, 1))).chunk(2, 1)
        volumes = pyramid(*(self.encode("fnet", image) for image in images), 4)
        flow = 0
        for iteration in range(iterations + 1):
            if iteration:
                flow = flow.detach()
                hidden = self.update(hidden, context, lookup(volumes, cell_positions(flow) + flow, 4), flow)
            change, mixture = self.head("flow_head", hidden).split([2, 4], 1)
            flow = flow + change
            mask = self.head("upsample_weight", hidden) / 4
            yield F.pad(upsample_convex(torch.cat([8 * flow, mixture], 1), mask), [-side for side in padding])


def error_distribution(mixture):
    """Return the distribution of one component's error, with the batch shape (B, 1, H, W)."""
    values = mixture.movedim(1, -1)[:, None]
    scales = torch.stack([values[..., 2].clamp(0, 10).exp(), torch.ones_like(values[..., 3])], -1)
    return MixtureSameFamily(Categorical(logits=values[..., :2]), Laplace(torch.zeros_like(scales), scales))


def plain_loss(outputs, truth, valid, gamma=0.85):
    total = 0
    for output in outputs:
        likelihoods = error_distribution(output[:, 2:]).log_prob(truth - output[:, :2])
        total = gamma * total - likelihoods.mean(1)[valid].mean()
    return total
