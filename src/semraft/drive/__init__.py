"""The estimator of a drive, which serves single pairs, streams and videos."""
