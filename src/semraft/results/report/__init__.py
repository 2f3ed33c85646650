"""The web pages of studies, runs and drives, and the summary of a study in the terminal."""
