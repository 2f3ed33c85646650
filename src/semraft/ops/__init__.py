"""Operations on tensors that several packages share, such as warping, census and the colors of a flow.

`kernels` holds the compiled CPU and GPU code of these operations and of the networks.
"""

# A notebook may edit a file after its import, so the sources that runs record are read with the first import.
from semraft.storage import own_code  # noqa: F401
