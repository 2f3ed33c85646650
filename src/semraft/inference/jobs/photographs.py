"""The segmentation of images that are in no pair, such as a folder of unrelated photographs."""

import logging
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from semraft.config.formats import FORMATS, IMAGE_FORMATS
from semraft.data.files.orientation import upright_size
from semraft.data.files.pictures import read_grid
from semraft.data.frames import WHOLE, FramePairs, Frames
from semraft.data.frames.image_files import ImageReader, folder_pairs, name_files, name_frames
from semraft.data.frames.reading import is_video
from semraft.data.frames.scene_change import MIN_CONSECUTIVE_FRAC, is_scene_change, shared_fraction
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.identity import DIGESTED, JobKey, place_weights
from semraft.inference.jobs.job_folder import JobFolder
from semraft.inference.jobs.summary import JobResult
from semraft.inference.requests import USER_PARTS
from semraft.inference.revision import METHOD_REVISION
from semraft.inference.writers.outputs import write_classes
from semraft.models.inputs import MIN_SIZE_PX
from semraft.models.network import FlowNetwork
from semraft.models.running.identity import identify_network
from semraft.models.running.segmentation import has_decoder, segment_frame
from semraft.models.running.settings import Settings
from semraft.sample import DamagedFile, spread
from semraft.storage.digests import digest
from semraft.storage.hashes import digest_files
from semraft.storage.identity import Identity
from semraft.storage.output_record import describe_file, describe_frames
from semraft.system.notices import inform, logger, option
from semraft.system.progress_bar import ProgressBar

COMPARED_PAIRS = 9
"""Number of a folder's pairs, spread evenly, that decide whether its images are unrelated."""


def find_photographs(inputs: Sequence[Path], network: FlowNetwork, options: JobOptions) -> FramePairs | None:
    """Return the images of an input if they are to be segmented one by one, and None if it is to be paired.

    Raises:
        ValueError: The input is one image, but the network or the options need a pair.
    """
    are_images = bool(inputs) and all(path.is_file() and not is_video(path) for path in inputs)
    obstacle = _find_obstacle(network, options)
    if are_images and len(inputs) == 1 and obstacle:
        raise ValueError(f"expected two images, but got only {inputs[0]}, and {obstacle}")
    if obstacle:
        return None
    if len(inputs) == 1 and inputs[0].is_dir():
        in_folder = folder_pairs(inputs[0], None)
        if _are_related(in_folder.files, options.formats):
            return None
        if in_folder.files:
            inform(
                f"the images of {inputs[0]} are segmented one by one, because they differ too much for flow "
                f"({option('formats', 'flo')} pairs them anyway)"
            )
        notices: list[str] = []
        names = name_frames(inputs[0], notices)
        return FramePairs(frames=len(names), count=0, names=names, notices=notices)
    if not are_images or (len(inputs) == 2 and _is_pair(inputs[0], inputs[1], options.formats)):
        return None
    files = list(dict.fromkeys(inputs))
    return FramePairs(frames=len(files), count=0, names=dict(zip(files, name_files(files), strict=True)))


def segment_unpaired(
    result: JobResult, frame_pairs: FramePairs, network: FlowNetwork, options: JobOptions, settings: Settings
) -> JobResult:
    """Write the classes of a folder's images that a job has left out, and add them to its result."""
    if frame_pairs.names and not frame_pairs.files and (obstacle := _find_obstacle(network, options)):
        result.found.notices.append(f"no two images form a pair, and {obstacle}")
    is_asked = not options.formats or not set(options.formats).isdisjoint(IMAGE_FORMATS)
    if not (is_asked and has_decoder(network) and options.out and options.cut == WHOLE):
        return result
    pairs = frame_pairs.files
    if result.written < len(pairs):
        pairs = [pair for pair in pairs if _have_same_size(*pair)]
    paired = set[Path]().union(*pairs)
    names = {path: name for path, name in frame_pairs.names.items() if path not in paired}
    # The job has reported the corrupt files among its pairs.
    problems = FramePairs(frames=0, count=0)
    count = segment_images(names, problems, network, options, settings)
    added = [line for line in problems.left_out if line not in result.found.left_out]
    result.found.left_out += added
    result.found.damaged += len(added)
    return result._replace(segmented=count)


def _find_obstacle(network: FlowNetwork, options: JobOptions) -> str:
    """Return the reason why a call cannot segment single images, or an empty string."""
    if not has_decoder(network):
        return f"only {option('weights')} with a segmentation decoder can segment a single image"
    of_flow = [name for name in options.formats if name not in IMAGE_FORMATS]
    of_pairs = {
        option("formats", " ".join(of_flow)): bool(of_flow),
        option("overlay"): options.overlay is not None,
        option("against"): options.compares,
        option("objects"): bool(options.objects),
        option("cut"): options.cut != WHOLE,
        option("track"): options.track is not None,
        option("chapters"): options.chapters,
    }
    for name, is_given in of_pairs.items():
        if is_given:
            return f"{name} does not apply to a single image, whose classes are written to {option('out')}"
    return ""


def _is_pair(path1: Path, path2: Path, formats: Collection[str]) -> bool:
    """Return whether two named images are a pair. By default they are, unless their sizes prevent it."""
    return _are_related([(path1, path2)], formats) if formats else _have_same_size(path1, path2, default=True)


def _are_related(pairs: Sequence[tuple[Path, Path]], formats: Collection[str]) -> bool:
    """Return whether most of a sample of the pairs show one scene.

    If `formats` asks only for classes, the frames must be close enough to average these along the flow.
    """
    reader = ImageReader(FramePairs(frames=0, count=0))
    votes = []
    for pair in spread(pairs, COMPARED_PAIRS):
        if images := reader.read(*pair):
            if images[0].shape != images[1].shape:
                votes.append(False)
            elif formats:
                fraction = shared_fraction(*images)
                votes.append(fraction is None or fraction >= MIN_CONSECUTIVE_FRAC)
            else:
                votes.append(not is_scene_change(*images))
    return bool(pairs) and 2 * sum(votes) >= len(votes)


def _have_same_size(path1: Path, path2: Path, default: bool = False) -> bool:
    """Compare the upright sizes of two images, or return `default` if one of them cannot be read."""
    with suppress(DamagedFile, OSError):
        return upright_size(*read_grid(path1)) == upright_size(*read_grid(path2))
    return default


def segment_images(
    names: Mapping[Path, str],
    report: FramePairs,
    network: FlowNetwork,
    options: JobOptions,
    settings: Settings,
) -> int:
    """Write the files of each image, record in `report` those that cannot be used, and count the others."""
    if not names:
        return 0
    formats = options.formats or IMAGE_FORMATS
    sources = {path: digest_files([path]) for path in names}
    digests = {digest(sorted({path.resolve().parent for path in names})): list(sources.values())}
    of_network = identify_network(network)
    identity = Identity(
        edits=dict(of_network.edits),
        weights=place_weights(network, of_network.weights, options),
        data={DIGESTED[USER_PARTS]: [digest(of_network.own_code, of_network.user_parts)]},
    )
    # A file that is claimed for no job no longer counts as a result of the job that first wrote it.
    folder = JobFolder(options, JobKey("", "", ""), identity, digests, METHOD_REVISION, names.values())
    folder.protect(names)
    endings = [FORMATS[kind].ending for kind in IMAGE_FORMATS if kind in ("labels", *formats)]
    files = {f"{name}{ending}" for name in names.values() for ending in endings}
    folder.require_free(sorted(files))
    folder.require_same_origin(files.__contains__)
    frames = Frames(count=len(names), left_out=report.left_out)
    reader = ImageReader(frames)
    count = 0
    is_silent = len(names) < 2 or not logger.isEnabledFor(logging.INFO)
    for path, name in ProgressBar(names.items(), unit="image", disable=is_silent):
        for image in reader.read(path) or ():
            if min(image.shape[:2]) < MIN_SIZE_PX:
                report.left_out.append(
                    f"{path}: each side needs at least {MIN_SIZE_PX} px: enlarge the image"
                )
                continue
            labels = segment_frame(network, image, settings)
            line = describe_frames("", digests, [sources[path]]) | describe_file("", identity)
            line["revision"] = METHOD_REVISION
            for ending in endings:
                folder.keep_if_changed(f"{name}{ending}")
            write_classes(name, image, labels, network.class_list, formats, partial(folder.claim, line=line))
            for ending in endings:
                folder.confirm(f"{name}{ending}")
                folder.drop_if_equal(f"{name}{ending}")
            count += 1
    report.damaged += frames.damaged
    report.notices += [*frames.notices, *folder.finish()]
    return count
