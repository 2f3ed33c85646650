"""What a run records about its code, data and weights, and how it resumes from those records."""
