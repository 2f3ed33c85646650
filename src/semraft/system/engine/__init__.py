"""Run independent tasks at once, on this machine or on a Ray cluster: a study's runs, or several videos."""
