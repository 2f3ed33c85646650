"""`semraft data describe`: find the frames, flow and labels in a folder, and match them to each other."""
