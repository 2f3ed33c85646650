"""The work on each pair of a sequence, which a stream and a job share."""
