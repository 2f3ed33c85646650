"""The original study in one file: fine-tune RAFT on VIPER with the semantic loss V1, and validate on KITTI.

    python examples/train_v1.py data/viper data/kitti2015 --out runs/v1-seed0.pth
    python examples/train_v1.py data/viper data/kitti2015 --out runs/base-seed0.pth --no-v1

Each validation also keeps its weights, such as runs/v1-seed0-step5000.pth. TensorBoard's curves go into the
folder runs/v1-seed0. The script needs only torch, torchvision and tensorboard.

The network, the flow loss and the augmentation are RAFT's (Teed and Deng, ECCV 2020). A flow (2, H, W) is
the motion from image 1 to image 2 in pixels, to the right and down. Labels and masks are (1, H, W).
"""

import argparse
import random
import shutil
import tempfile
from functools import partial
from pathlib import Path

import numpy as np
import torch
import torch.nn.functional as F
from PIL import Image
from torch.utils.data import DataLoader, RandomSampler, default_collate
from torch.utils.tensorboard import SummaryWriter
from torchvision.datasets import KittiFlow
from torchvision.models.optical_flow import Raft_Large_Weights, Raft_Small_Weights, raft_large, raft_small
from torchvision.transforms.v2 import ColorJitter, InterpolationMode
from torchvision.transforms.v2.functional import pil_to_tensor, resize

V1_WEIGHT = 1.0  # The study used 0.5, but its flow loss averages u and v, whereas `flow_loss` adds them.
GAMMA = 0.85  # Each of RAFT's iterations counts this much relative to the next one.
MAX_FLOW_PX = 400  # Longer flow is not trained on.
LEARNING_RATE = 1e-4
LOG_EVERY = 100
VALIDATE_EVERY = 5000
UNLABELED = 255
# V1 sees each of these groups of VIPER's ids as one class, whereas the study kept all ids apart.
STATIC_GROUPS = [[3, 5], [7, 8], [11, 15], [10, 12, 13, 14, 16, 17, 18, 19]]  # 7 is tree and 8 is vegetation.
MOVING_GROUPS = [[20, 21], [22, 23], [24, 25], [26, 27, 28, 29]]  # 24 is car and 25 is van.
PRETRAINED = {
    "raft-things": (raft_large, Raft_Large_Weights.C_T_V1),
    "raft-large": (raft_large, Raft_Large_Weights.C_T_SKHT_V2),
    "raft-kitti": (raft_large, Raft_Large_Weights.C_T_SKHT_K_V2),
    "raft-small": (raft_small, Raft_Small_Weights.C_T_V2),
}


def find_pairs(root, with_labels):
    """List the files of each training pair of VIPER. The flow of frame n leads to frame n + 1."""
    flow_files = sorted(root.glob("train/flow/*/[0-9]*_[0-9]*.npz"))
    pairs = []
    for flow_file in flow_files:
        sequence, frame = flow_file.stem.split("_")
        pair = {"flow": flow_file}
        for number in (1, 2):
            name = f"{sequence}/{sequence}_{int(frame) + number - 1:05d}"
            png = root / f"train/img/{name}.png"
            pair[f"image{number}"] = png if png.exists() else png.with_suffix(".jpg")
            if with_labels:
                pair[f"labels{number}"] = root / f"train/cls/{name}.png"
        missing = [key for key, path in pair.items() if not path.exists() or path.stat().st_size == 0]
        if not missing:
            pairs.append(pair)
        elif all(key.startswith("labels") for key in missing):
            raise ValueError(f"{pair[missing[0]]} is missing or empty: unpack all labels, or pass --no-v1")
    if not pairs:
        raise ValueError(f"{root} has no pairs: unpack VIPER's archives into its train/img and train/flow")
    print(f"VIPER: {len(pairs)} pairs, and {len(flow_files) - len(pairs)} skipped for missing or empty files")
    return pairs


def read_file(key, path):
    """Read the flow, an image or the labels of a pair as a tensor (C, H, W)."""
    with Path(path).open("rb") as file:
        if key == "flow":
            arrays = np.load(file)
            return torch.from_numpy(np.stack([arrays["u"], arrays["v"]])).float()
        if key.startswith("image"):
            return pil_to_tensor(Image.open(file).convert("RGB"))
        labels = pil_to_tensor(Image.open(file))  # The indices of this palette image are the class ids.
    if len(labels) != 1 or labels.max() > 31:
        raise ValueError("expected the class ids 0 to 31 in a palette image")
    classes = torch.arange(32, dtype=torch.uint8)
    classes[[0, 1, 30, 31]] = UNLABELED  # Unlabeled and ambiguous pixels, planes and boats are ignored.
    for group in STATIC_GROUPS + MOVING_GROUPS:
        classes[group] = group[0]
    return classes[labels.long()]


def read_pair(files):
    """Read a pair as a dict of tensors (C, H, W). The mask `valid` marks the pixels with a known flow."""
    sample = {}
    for key, path in files.items():
        try:
            sample[key] = read_file(key, path)
        except Exception as error:  # The decoders raise many types of errors, which do not name the file.
            raise ValueError(f"cannot read {path} ({error}): unpack it again") from error
        if sample[key].shape[1:] != sample["flow"].shape[1:]:
            raise ValueError(f"{path} does not have the size of {files['flow']}: unpack both again")
    sample["valid"] = sample["flow"].isfinite().all(dim=0, keepdim=True)  # The sky's flow is NaN.
    sample["flow"] = torch.where(sample["valid"], sample["flow"], 0)
    return sample


def random_erase(sample):
    """Cover one or two boxes of image 2 with its mean color, to imitate occlusions."""
    _, height, width = sample["image2"].shape
    mean_color = sample["image2"].float().mean(dim=(1, 2), keepdim=True)
    for _ in range(random.randint(1, 2)):
        top, left = random.randrange(height), random.randrange(width)
        box = np.s_[:, top : top + random.randint(50, 100), left : left + random.randint(50, 100)]
        sample["image2"][box] = mean_color
        if "labels2" in sample:
            sample["labels2"][box] = UNLABELED


def resize_pair(sample, height, width):
    """Resize all tensors of a sample, and scale the flow with them."""
    _, old_height, old_width = sample["flow"].shape
    for key, tensor in sample.items():
        # A blend of two class ids is a third class, and a blend of two objects' flow belongs to neither.
        mode = InterpolationMode.BILINEAR if key.startswith("image") else InterpolationMode.NEAREST_EXACT
        sample[key] = resize(tensor, [height, width], mode, antialias=False)
    sample["flow"] *= torch.tensor([width / old_width, height / old_height]).view(2, 1, 1)


def augment(sample, crop_height, crop_width):
    """Erase, scale, crop, flip and recolor a sample at random."""
    if random.random() < 0.5:
        random_erase(sample)
    _, height, width = sample["flow"].shape
    if random.random() < 0.8 or height < crop_height or width < crop_width:
        scale = random.uniform(-0.5, 0.2)  # The scale and the stretch are powers of two.
        stretch = 0.2 if random.random() < 0.8 else 0
        min_factor = max(crop_height / height, crop_width / width)
        height = round(height * max(2 ** (scale + random.uniform(-stretch, stretch)), min_factor))
        width = round(width * max(2 ** (scale + random.uniform(-stretch, stretch)), min_factor))
        resize_pair(sample, height, width)
    top, left = random.randint(0, height - crop_height), random.randint(0, width - crop_width)
    sample = {key: x[:, top : top + crop_height, left : left + crop_width] for key, x in sample.items()}
    for dim, component, probability in ((-1, 0, 0.5), (-2, 1, 0.1)):  # Flip horizontally, then vertically.
        if random.random() < probability:
            sample = {key: tensor.flip(dim) for key, tensor in sample.items()}
            sample["flow"][component] *= -1

    jitter = ColorJitter(brightness=0.4, contrast=0.4, saturation=0.4, hue=0.5 / np.pi)
    if random.random() < 0.2:
        image1, image2 = jitter(sample["image1"]), jitter(sample["image2"])
    else:  # As halves of one image, both frames get the same change.
        image1, image2 = jitter(torch.cat([sample["image1"], sample["image2"]], dim=1)).chunk(2, dim=1)
    return sample | {"image1": image1, "image2": image2}


def load_batch(pairs, crop):
    """Read and augment pairs, and stack their crops."""
    return default_collate([augment(read_pair(pair), *crop) for pair in pairs])


def read_kitti(root):
    """Read KITTI's training pairs into memory, so that a corrupt file stops the script before it trains."""
    # torchvision reads only a folder named KittiFlow, and a link needs privileges on Windows.
    with tempfile.TemporaryDirectory() as parent:
        copy = Path(parent, "KittiFlow/training")
        for folder in ("image_2", "flow_occ"):
            shutil.copytree(root / "training" / folder, copy / folder)
        # torchvision pairs the files by their order, so one missing file would shift all later pairs.
        patterns = ("image_2/*_10.png", "image_2/*_11.png", "flow_occ/*_10.png")
        first, second, flows = ({path.name[:-7] for path in copy.glob(pattern)} for pattern in patterns)
        if not first == second == flows:
            raise ValueError(f"{root} has incomplete pairs: unpack it again")
        try:
            return list(KittiFlow(parent, loader=partial(read_file, "image")))
        except (OSError, RuntimeError) as error:
            raise ValueError(f"{root} has an unreadable file ({error}): unpack it again") from error


def flow_loss(flows, true_flow, valid):
    """Compute the L1 error per valid pixel, and sum it over the iterations."""
    loss = 0
    for flow in flows:
        loss = GAMMA * loss + ((flow - true_flow).abs() * valid).sum()
    return loss / valid.sum().clamp(min=1)


def v1_loss(flows, labels1, labels2, valid):
    """Penalize the differences between the flow of neighboring pixels that have the same class."""
    # The same class at the same place in both frames is the study's substitute for "not occluded".
    counted = valid & (labels1 == labels2) & (labels1 != UNLABELED)
    # Each pixel is compared with its left and upper neighbors, so the first row and column are left out.
    same_as_left = counted[..., 1:, 1:] & (labels1[..., 1:, 1:] == labels1[..., 1:, :-1])
    same_as_above = counted[..., 1:, 1:] & (labels1[..., 1:, 1:] == labels1[..., :-1, 1:])

    loss = 0
    for flow in flows:
        horizontal = (flow[..., 1:, 1:] - flow[..., 1:, :-1]).abs()
        vertical = (flow[..., 1:, 1:] - flow[..., :-1, 1:]).abs()
        loss = GAMMA * loss + (horizontal * same_as_left + vertical * same_as_above).sum()
    return loss / valid.sum().clamp(min=1)  # The flow loss has the same divisor.


def load_model(weights):
    """Build torchvision's RAFT with named weights, which it downloads, or with the weights of a file."""
    if weights in PRETRAINED:
        build, pretrained = PRETRAINED[weights]
        return build(weights=pretrained)
    try:
        state = torch.load(weights, map_location="cpu")
        model = raft_large() if any(key.startswith("mask_predictor") for key in state) else raft_small()
        model.load_state_dict(state)
    except Exception as error:
        remedy = f"write one with `semraft convert {weights} FILE.pth --layout torchvision`"
        raise ValueError(f"--weights {weights} is not a file of torchvision's RAFT: {remedy}") from error
    return model


def predict(model, image1, image2, iterations):
    """Return the flow after each iteration, for batches of uint8 images."""
    weight = next(model.parameters())
    return model(image1.to(weight) / 127.5 - 1, image2.to(weight) / 127.5 - 1, num_flow_updates=iterations)


@torch.no_grad()
def validate(model, kitti):
    """Score as RAFT's paper does: the EPE is a mean over the pairs, and Fl is a percentage of all pixels."""
    mean_errors = []
    is_correct = []
    for image1, image2, true_flow, valid in kitti:
        # RAFT needs sides that are multiples of 8, so the border is repeated at the sides and the bottom.
        height, width = valid.shape
        left = (-width % 8) // 2
        padding = (left, -width % 8 - left, 0, -height % 8)
        padded1, padded2 = (F.pad(image[None], padding, mode="replicate") for image in (image1, image2))
        flow = predict(model, padded1, padded2, iterations=24)[-1][0, :, :height, left : left + width]

        error = np.linalg.norm(flow.cpu().numpy() - true_flow, axis=0)[valid]
        mean_errors.append(error.mean())
        is_correct.append((error <= 3) | (error <= 0.05 * np.linalg.norm(true_flow, axis=0)[valid]))
    return {"kitti-epe": np.mean(mean_errors), "kitti-f1": 100 * np.mean(~np.concatenate(is_correct))}


def compute_loss(model, batch, with_v1):
    """Return the loss of a batch, and the scalars to log."""
    with torch.autocast("cuda", torch.float16, enabled=batch["flow"].is_cuda):
        flows = predict(model, batch["image1"], batch["image2"], iterations=12)
    valid = batch["valid"] & (batch["flow"].norm(dim=1, keepdim=True) < MAX_FLOW_PX)
    loss = flow_loss(flows, batch["flow"], valid)
    scalars = {"flow_loss": loss.item()}
    if with_v1:
        v1 = v1_loss(flows, batch["labels1"], batch["labels2"], valid)  # Replace this to try another loss.
        scalars["semantic_loss"] = v1.item()
        loss = loss + V1_WEIGHT * v1
    if valid.any():
        error = (flows[-1].detach() - batch["flow"]).norm(dim=1, keepdim=True)[valid]
        scalars["epe"] = error.mean().item()
        scalars |= {f"{limit}px": (error < limit).float().mean().item() for limit in (1, 3, 5)}
    return loss, scalars


def log(writer, step, scalars):
    """Print scalars, and write them for TensorBoard."""
    print(f"step {step}:", ", ".join(f"{tag} {value:.4g}" for tag, value in scalars.items()), flush=True)
    for tag, value in scalars.items():
        writer.add_scalar(tag, value, step)


def train(args, model, batches, kitti, writer):
    """Fine-tune the network on the batches, and save and validate it at regular intervals."""
    model.eval()  # In RAFT, this only freezes the statistics of batch norm, as fine-tuning requires.
    optimizer = torch.optim.AdamW(model.parameters(), LEARNING_RATE, weight_decay=1e-5, fused=True)
    schedule = torch.optim.lr_scheduler.OneCycleLR(
        optimizer,
        max_lr=LEARNING_RATE,
        total_steps=args.steps + 100,  # As in RAFT, training ends before the learning rate reaches zero.
        pct_start=0.05,
        anneal_strategy="linear",
        cycle_momentum=False,
    )
    scaler = torch.amp.GradScaler(enabled=args.device.startswith("cuda"))
    history = {}  # The curves show the means since the last logged step.

    for step, batch in enumerate(batches, start=1):
        loss, scalars = compute_loss(model, {key: x.to(args.device) for key, x in batch.items()}, args.v1)
        for tag, value in (scalars | {"lr": schedule.get_last_lr()[0]}).items():
            history.setdefault(tag, []).append(value)

        optimizer.zero_grad()
        scaler.scale(loss).backward()
        scaler.unscale_(optimizer)
        torch.nn.utils.clip_grad_norm_(model.parameters(), max_norm=1.0)
        scaler.step(optimizer)
        scaler.update()
        schedule.step()

        if step == 1:
            print(f"training on {args.device}, from a loss of {loss.item():.4g}", flush=True)
        if step == args.steps or step % LOG_EVERY == 0:
            log(writer, step, {tag: np.mean(values) for tag, values in history.items()})
            history.clear()
        if step == args.steps or step % VALIDATE_EVERY == 0:
            torch.save(model.state_dict(), args.out.with_stem(f"{args.out.stem}-step{step}"))
            torch.save(model.state_dict(), args.out)
            log(writer, step, validate(model, kitti))


def parse_args(argv=None):
    """Read the command line. The defaults are the settings of the study."""
    gpus = [f"cuda:{index}" for index in range(torch.cuda.device_count())]
    devices = ["auto", "cpu", "cuda", *gpus] if torch.cuda.is_available() else ["auto", "cpu"]
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("viper", type=Path, help="the folder of VIPER")
    parser.add_argument("kitti", type=Path, help="the folder of KITTI 2015")
    parser.add_argument("--out", type=Path, required=True, help="a new .pth file for the last weights")
    parser.add_argument("--no-v1", dest="v1", action="store_false", help="train with only the flow loss")
    parser.add_argument("--weights", default="raft-things", help=f"{', '.join(PRETRAINED)}, or a file")
    parser.add_argument("--steps", type=int, default=100_000)
    parser.add_argument("--batch-size", type=int, default=6)
    parser.add_argument("--crop", type=int, nargs=2, default=(288, 960), metavar=("HEIGHT", "WIDTH"))
    parser.add_argument("--workers", type=int, default=8)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--device", default="auto", choices=devices)
    args = parser.parse_args(argv)
    if args.out.exists() or args.out.suffix not in (".pth", ".pt"):
        parser.error(f"--out {args.out}: expected a .pth or .pt file that does not exist yet")
    if any(side < 128 or side % 8 for side in args.crop):
        parser.error("--crop: torchvision's RAFT needs multiples of 8 that are at least 128")
    if args.device == "auto":
        args.device = "cuda" if torch.cuda.is_available() else "cpu"
    return args


def main(args):
    """Check all inputs, and train."""
    random.seed(args.seed)
    torch.manual_seed(args.seed)  # The DataLoader derives the seeds of its workers from this one.
    pairs = find_pairs(args.viper, with_labels=args.v1)
    order = RandomSampler(pairs, num_samples=args.steps * args.batch_size)  # It shuffles each epoch.
    load = partial(load_batch, crop=args.crop)
    batches = DataLoader(pairs, args.batch_size, sampler=order, num_workers=args.workers, collate_fn=load)
    kitti = read_kitti(args.kitti)
    model = load_model(args.weights).to(args.device)
    with SummaryWriter(args.out.with_suffix(""), purge_step=0) as writer:
        train(args, model, batches, kitti, writer)


if __name__ == "__main__":
    try:
        main(parse_args())
    except (ValueError, OSError) as error:
        raise SystemExit(f"error: {str(error).splitlines()[-1]}") from None  # Omit a worker's traceback.
