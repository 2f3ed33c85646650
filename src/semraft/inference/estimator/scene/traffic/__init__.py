"""The moving objects of a sequence, which need no labels. They are found on the selector's cells."""
