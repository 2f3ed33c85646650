"""What the files of finished or running experiments show. Nothing here trains or runs a network.

- `analysis` compares variants over seeds and scenes, and reaches a verdict.
- `report` presents the results as web pages and as text, with their tables and plots.
- `diagnosis` finds out what went wrong in a training run.
"""
