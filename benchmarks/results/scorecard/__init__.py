"""The scorecard, which guards the flow on real frames."""
