"""The flow of a drive: a stream of frames, and the job that writes its files, tables and overlay."""
