"""Tools for maintainers: pre-training, soak tests, and checks of a GPU and of the wheel."""
