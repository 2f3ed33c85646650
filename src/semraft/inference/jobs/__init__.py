"""The resumable job that predicts one video or folder: its input, its identity and its progress."""
