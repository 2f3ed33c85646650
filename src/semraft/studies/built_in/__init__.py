"""The built-in studies, and the faults that some of them inject into training."""
