"""The study `viper` with a new loss."""

from dataclasses import replace

from semraft.config import with_terms
from semraft.studies.built_in import STUDIES

viper = STUDIES["viper"]
edge = with_terms(viper.variants["base"], "edge:0.5")
study = replace(viper, variants={**viper.variants, "edge": edge}, plugins=["edge_loss.py"])
