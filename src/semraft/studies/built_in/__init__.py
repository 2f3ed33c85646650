"""The built-in studies."""

from semraft.studies.built_in.catalog import STUDIES

__all__ = ["STUDIES"]
