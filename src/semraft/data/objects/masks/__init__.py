"""The readers of label images and arrays: masks, ids, classes and scores."""
