"""Numba kernel for the connected components of a label map."""

from semraft.ops.kernels.compiled import exact_checked_kernel, expanded


@exact_checked_kernel
def first_pixels(ids, ignore, first):
    """Write the row-major index of the first pixel of each pixel's segment. Ignored pixels stay separate.

    This is union-find (Galler and Fischer, 1964) in which parents precede their children, so a single pass
    replaces every parent with its root.
    """
    height, width = ids.shape
    for y in range(height):
        for x in range(width):
            here = y * width + x
            first[here] = here
            if ids[y, x] == ignore:
                continue
            if x > 0 and ids[y, x - 1] == ids[y, x]:
                first[here] = first[here - 1]
            if y > 0 and ids[y - 1, x] == ids[y, x]:
                root, root_above = find_root(first, here), find_root(first, here - width)
                first[max(root, root_above)] = min(root, root_above)
                first[here] = min(root, root_above)
    for here in range(first.size):
        first[here] = first[first[here]]


@expanded
def find_root(first, here):
    """Return the root of a member in a union-find forest, and halve the path to it."""
    while first[here] != here:
        first[here] = first[first[here]]
        here = first[here]
    return here
