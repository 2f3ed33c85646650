"""The original study in plain PyTorch: fine-tune RAFT on VIPER with the semantic loss V1, validate on KITTI.

    python examples/train_v1.py data/viper data/kitti2015 --out v1.pth
    python examples/train_v1.py data/viper data/kitti2015 --out base.pth --no-v1

Each validation also keeps its weights, such as v1-step5000.pth, for `semraft diagnose`.
Given the same batches and precision, `semraft train viper-v1` computes the same weights up to rounding.
"""

import argparse
import os
import sys
from pathlib import Path

import torch

import semraft
from semraft.losses import sequence_loss

V1_WEIGHT = 1.0  # The study used 0.5, but its flow loss averages u and v, whereas `sequence_loss` adds them.
GAMMA = 0.85  # Each of RAFT's iterations counts this much relative to the next one.
LEARNING_RATE = 1e-4
UNLABELED = 255


def v1_loss(flows, batch):
    """Penalize the differences between the flow of neighboring pixels that have the same class."""
    if batch.labels1 is None or batch.labels2 is None:
        raise ValueError(f"V1 needs both frames' labels in {batch.ids}: unpack all labels, or pass --no-v1")
    labels = batch.labels1  # (B, H, W)
    valid = batch.trusted()  # The pixels of the flow loss, whose ground truth is shorter than 400 px.
    counted = valid & (labels == batch.labels2) & (labels != UNLABELED)
    # Each pixel is compared with its left and upper neighbors, so the first row and column are left out.
    same_as_left = counted[:, 1:, 1:] & (labels[:, 1:, 1:] == labels[:, 1:, :-1])
    same_as_above = counted[:, 1:, 1:] & (labels[:, 1:, 1:] == labels[:, :-1, 1:])

    loss = 0
    for flow in flows:
        horizontal = (flow[..., 1:, 1:] - flow[..., 1:, :-1]).abs().sum(dim=1)
        vertical = (flow[..., 1:, 1:] - flow[..., :-1, 1:]).abs().sum(dim=1)
        loss = GAMMA * loss + (horizontal * same_as_left + vertical * same_as_above).sum()
    return loss / valid.sum().clamp(min=1)  # The flow loss has the same divisor.


def viper_batches(args):
    """Return a loader with one batch of augmented crops for each training step."""
    augment = semraft.Augment(tuple(args.crop))  # Random scaling, cropping, flips, color jitter and erasing.
    viper = semraft.open_dataset("viper", args.viper, "train", transform=augment)
    sampler = torch.utils.data.RandomSampler(viper, num_samples=args.steps * args.batch_size)
    return torch.utils.data.DataLoader(viper, args.batch_size, sampler=sampler, num_workers=args.workers)


def train(args, batches):
    """Fine-tune the network on the batches, and save and validate it at regular intervals."""
    args.out.parent.mkdir(parents=True, exist_ok=True)
    is_writable = all(os.access(path, os.W_OK) for path in (args.out, args.out.parent) if path.exists())
    if not is_writable or args.out.is_dir() or args.out.suffix == ".safetensors":
        raise ValueError(f"--out {args.out}: expected a writable file for torch.save, such as v1.pth")
    kitti = semraft.open_dataset("kitti", args.kitti, "val")

    model = semraft.load(args.weights, device=args.device)  # This reports a GPU that torch cannot use.
    device = next(model.parameters()).device
    use_float16 = device.type == "cuda"
    print(f"training on {device}")
    model.recompute = "auto"  # Activations that do not fit into memory are recomputed in the backward pass.
    model.train()
    model.freeze_batch_norm()  # Fine-tuning keeps the pretrained statistics.
    optimizer = torch.optim.AdamW(model.parameters(), LEARNING_RATE, weight_decay=1e-5, fused=True)
    schedule = torch.optim.lr_scheduler.OneCycleLR(
        optimizer,
        max_lr=LEARNING_RATE,
        total_steps=args.steps + 100,  # As in RAFT, training ends before the learning rate reaches zero.
        pct_start=0.05,
        anneal_strategy="linear",
        cycle_momentum=False,
    )
    scaler = torch.amp.GradScaler(device.type, enabled=use_float16)

    for step, cpu_batch in enumerate(batches, start=1):
        batch = cpu_batch.to(device)
        with torch.autocast(device.type, torch.float16, enabled=use_float16):
            flows = model(batch.image1, batch.image2, num_updates=12).flows  # 12 tensors (B, 2, H, W)

        flow_loss = sequence_loss(flows, batch.flow, batch.valid, gamma=GAMMA)
        v1 = v1_loss(flows, batch) if args.v1 else 0.0  # Change this line to try another loss.
        loss = flow_loss + V1_WEIGHT * v1

        optimizer.zero_grad()
        scaler.scale(loss).backward()
        scaler.unscale_(optimizer)
        torch.nn.utils.clip_grad_norm_(model.parameters(), max_norm=1.0)
        scaler.step(optimizer)
        scaler.update()
        schedule.step()

        if step == 1 or step % 100 == 0:
            print(f"step {step}: loss {loss:.3f}, flow loss {flow_loss:.3f}, V1 {v1:.4g}", flush=True)
        if step % 5000 == 0 or step == args.steps:
            torch.save(model.state_dict(), args.out.with_stem(f"{args.out.stem}-step{step}"))
            torch.save(model.state_dict(), args.out)
            scores = semraft.evaluate(args.out, kitti, num_updates=24, device=device).metrics
            epe = scores["epe_image_mean"]  # As in RAFT, all pairs count equally.
            print(f"step {step}: KITTI EPE {epe:.2f} px, Fl {scores['fl']:.1f} %", flush=True)


def parse_args(argv=None):
    """Read the command line. The defaults are the settings of the recipe `viper-v1`."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("viper", help="the folder of VIPER")
    parser.add_argument("kitti", help="the folder of KITTI 2015")
    parser.add_argument("--out", type=Path, required=True, help="the file for the last weights")
    parser.add_argument("--no-v1", dest="v1", action="store_false", help="train with only the flow loss")
    parser.add_argument("--weights", default="raft-things", help="a file, or a name from `semraft weights`")
    parser.add_argument("--steps", type=int, default=100_000)
    parser.add_argument("--batch-size", type=int, default=6)
    parser.add_argument("--crop", type=int, nargs=2, default=(288, 960), metavar=("HEIGHT", "WIDTH"))
    parser.add_argument("--workers", type=int, default=8)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--device", default="auto", help="cpu, cuda, cuda:N, or auto for a GPU that works")
    return parser.parse_args(argv)


if __name__ == "__main__":
    args = parse_args()
    torch.manual_seed(args.seed)
    try:
        train(args, viper_batches(args))
    except (ValueError, OSError) as error:
        sys.exit(f"error: {error}")
