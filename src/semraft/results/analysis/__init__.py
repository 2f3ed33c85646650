"""The statistics that compare variants over seeds and scenes, and the verdicts drawn from them."""
