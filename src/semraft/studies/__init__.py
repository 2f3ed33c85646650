"""Studies: several variants trained with several seeds under one protocol, locally or on a cluster.

`built_in` defines the built-in studies.
"""

from semraft.studies.study import Study

__all__ = ["Study"]
