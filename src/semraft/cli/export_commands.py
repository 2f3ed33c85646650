"""The commands `convert`, `export`, `submit` and `view`."""

import functools
from pathlib import Path
from typing import Annotated, Literal

from tyro.conf import FlagCreatePairsOff, Positional, arg

from semraft.cli.frame_options import CarShape, ObjectFlags, Objects, check_object_options
from semraft.cli.options import Arch, Device, Finish, Kernels, MaxSide, NumUpdates, Overwrite, Weights
from semraft.config.label_models import ObjectOptions
from semraft.config.ranges import require
from semraft.storage.output_file import OutputFile, open_output
from semraft.storage.output_tree import VISIBLE, replace_if_asked
from semraft.system.extras import how_to_get
from semraft.system.notices import inform, warn

MIX_FRAC = 0.7
FLOW_SUFFIXES = (".flo", ".flo5", ".pfm", ".png", ".npz", ".npy")


def convert(
    source: Positional[Annotated[str, arg(metavar="WEIGHTS")]],
    out: Positional[Path],
    /,
    layout: Literal["semraft", "princeton", "torchvision"] = "semraft",
    mix_with: Annotated[str, arg(metavar="WEIGHTS")] = "",
    mix_frac: float = MIX_FRAC,
    drop_heads: FlagCreatePairsOff[bool] = False,
    overwrite: Overwrite = False,
    unscaled_mask: FlagCreatePairsOff[bool] = False,
) -> None:
    """Convert weights to another layout or file format, and verify that the flow does not change.

    A flow file is drawn in the Middlebury colors instead, as in `semraft convert a.flo a.png`.

    With --mix-with, write a weighted mean of two networks. Weights that were fine-tuned on synthetic data
    stay more accurate on real frames if they are mixed with the weights that they started from.

    Args:
        source: A name that `semraft weights` lists, or a weights file or training checkpoint from semraft,
            the authors of RAFT or SEA-RAFT, torchvision, ptlflow or Hugging Face. Or a flow file.
        out: The file to write: .pth, .pt or .safetensors, and for a flow file .png or .jpg.
        layout: The naming scheme of the tensors: semraft, princeton (the authors' code of RAFT and
            SEA-RAFT) or torchvision.
        mix_with: Weights of the same architecture to mix with, given in the same way as the source.
        mix_frac: The fraction of the --mix-with weights in the mean, from 0 to 1.
        drop_heads: Remove the decoder and the occlusion head, also from the --mix-with weights.
        unscaled_mask: The source was trained without RAFT's factor 0.25 on the mask of the upsampling. The
            result has the same flow in all commands, and in RAFT's own code.
    """
    if Path(source).suffix.lower() in FLOW_SUFFIXES:
        if mix_with or drop_heads or unscaled_mask or layout != "semraft":
            raise ValueError(
                f"{source} is a flow file: omit --layout, --mix-with, --drop-heads and --unscaled-mask"
            )
        output = open_output(out, "image", [source], overwrite, argument="")
        from semraft.evaluation.export.flow_image import draw_flow_file

        with output.writing():
            draw_flow_file(Path(source), out)
        print(f"image: {out}")
        return
    from semraft.plugins.records import present_code

    options = {"layout": layout, "mix_frac": mix_with and mix_frac, "drop_heads": drop_heads}
    options |= {"unscaled_mask": True} if unscaled_mask else {}
    output = open_output(out, "weights", [source, mix_with], overwrite, "", options, present_code())
    if mix_frac != MIX_FRAC and not mix_with:
        warn("--mix-frac has no effect without --mix-with")
    from semraft.evaluation.export.conversion import convert_weights, mix_weights, remove_heads
    from semraft.loading import load

    models = [load(source, unscaled_mask=unscaled_mask), *([load(mix_with)] if mix_with else [])]
    if drop_heads:
        remove_heads(*models)
    model = mix_weights(models[0], models[1], mix_frac) if mix_with else models[0]
    with output.writing():
        difference_px, lost = convert_weights(model, out, layout, unscaled_mask)
    if lost:
        warn(lost)
    print(f"weights: {out} (flow on a synthetic pair differs by {difference_px:.1g} px)")


def export(
    checkpoint: Positional[Weights],
    out: Positional[Path],
    /,
    format: Literal["onnx", "torch-export"] | None = None,
    num_updates: NumUpdates = None,
    heads: FlagCreatePairsOff[bool] = False,
    opset: Annotated[int | None, arg(metavar="N")] = None,
    size: Annotated[tuple[int, int] | None, arg(metavar="HEIGHT WIDTH")] = None,
    batch: Annotated[int, arg(metavar="B")] = 1,
    overwrite: Overwrite = False,
) -> None:
    """Export a network as a graph that runs without semraft, and verify its outputs.

    The inputs image1 and image2 are uint8 RGB of shape B x H x W x 3. H and W must be multiples of 8 and at
    least 128, or what the command prints for a plugin's network. The output flow is float32 of shape
    B x H x W x 2, in pixels. The number of iterations is fixed in the graph.

    Args:
        out: The file to write: .onnx for ONNX, which needs the `export` extra, or .pt2 for torch.export.
        format: The format of a file with another extension.
        heads: Also output the logits of the network's heads: segmentation1 and segmentation2 of shape
            B x H x W x classes, and occlusion and SEA-RAFT's uncertainty of shape B x H x W.
        opset: The version of ONNX's operator set. Default: 18.
        size: Fix the frame size in the graph. Default: any size.
        batch: The number of pairs that the graph takes at once.
    """
    from semraft.evaluation.export.network_export import OPSET, choose_format, export_network
    from semraft.loading import load
    from semraft.plugins.records import present_code

    kind = choose_format(out, format)
    options = {"format": kind, "num_updates": num_updates, "heads": heads, "opset": opset, "size": size}
    options["batch"] = None if batch == 1 else batch  # Earlier records have no value for one pair.
    output = open_output(out, "graph", [checkpoint], overwrite, "", options, present_code())
    model = load(checkpoint)
    updates = model.validation_updates if num_updates is None else num_updates
    with output.writing():
        difference_px = export_network(
            model, out, kind, updates, heads=heads, opset=opset, size=size, batch=batch
        )
    compared = f"not compared without onnxruntime: {how_to_get('onnxruntime', 'export')}"
    if difference_px is not None:
        compared = f"flow on a synthetic pair differs by {difference_px:.1g} px"
    name = f"ONNX with opset {opset or OPSET}" if kind == "onnx" else "torch.export"
    print(f"network: {out} ({name}, {updates} iterations, {compared})")
    defaults = f"--start {model.validation_start} --finish {model.validation_finish}"
    if defaults != (plain := "--start zero --finish none"):
        inform(f"the graph contains only the network ({plain}), but predict uses {defaults} by default")


def submit(
    benchmark: Positional[Literal["kitti", "kitti-2012", "sintel", "spring", "viper"]],
    root: Positional[Path],
    /,
    out: Path,
    weights: Weights = "",
    num_updates: int | None = None,
    start: Literal["as-validated", "zero", "previous"] = "as-validated",
    device: Device = "auto",
    partial: bool = False,
    *,
    arch: Arch = "",
    finish: Finish = "as-validated",
    max_side: MaxSide = None,
    objects: Objects = "",
    object_options: ObjectFlags = ObjectOptions(),
    kernels: Kernels = "auto",
    car_shape: CarShape = True,
    overwrite: Overwrite = False,
) -> None:
    """Predict the flow of a benchmark's test frames and write it in the format of its server.

    An interrupted submission resumes when you run the same command again.

    Args:
        benchmark: The benchmark. `kitti` is KITTI 2015, unless the folder holds KITTI 2012.
        root: The folder of the dataset, with the test frames.
        out: For KITTI, a .zip file. For the other benchmarks, a folder that their own program packs.
        num_updates: Number of flow update iterations. Default: the value stored with the weights; if they
            store none, 32 for Sintel and 24 otherwise, as in RAFT's submissions.
        start: Initial flow: as the weights were validated, zero, or a warm start from the previous pair of
            the sequence (Sintel and Spring).
        partial: Accept an incomplete test set, for a trial run. The server rejects such a submission.
    """
    from semraft.evaluation.export.benchmark_files import identify_benchmark
    from semraft.evaluation.export.submission import folder_of, packing_command, write_submission
    from semraft.loading import choose_network, describe_network
    from semraft.models.kernel_choice import use_kernels

    check_object_options(objects, object_options)
    if out.suffix == ".zip":
        OutputFile(out, "submission", overwrite).check()
    network = choose_network(weights, arch, device)
    inform(f"network: {describe_network(network)}")
    request = functools.partial(
        write_submission,
        *(benchmark, network, root, out, num_updates, start, partial),
        finish=finish,
        objects=objects,
        object_options=object_options,
        max_side=max_side,
        car_shape=car_shape,
        overwrite=overwrite,
    )
    with use_kernels(kernels):
        count = replace_if_asked(request, folder_of(out), VISIBLE, overwrite, [root, weights, objects])
    print(f"submission: {out} ({count} files) for {identify_benchmark(benchmark, root)}")
    if packer := packing_command(benchmark, out):
        print(f"pack it with the benchmark's program: {packer}")


def view(folder: Positional[Path], /, port: int = 8000) -> None:
    """Show runs, a study or predictions in a browser, and update the page when they change.

    Args:
        folder: A run, a study, a folder of runs, or a folder of flow files, images, videos and drives' pages.
        port: Port on 127.0.0.1, which other machines cannot reach. 0 selects a free port.
    """
    from semraft.results.report.viewer import make_server

    require(0 <= port < 2**16, "port", port, "0 to 65535")
    with make_server(folder, port) as server:
        print(f"view: http://127.0.0.1:{server.server_address[1]}/ (press Ctrl-C to stop)", flush=True)
        server.serve_forever()
