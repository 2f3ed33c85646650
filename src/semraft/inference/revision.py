"""The revision of the method, which keeps a job or a submission from mixing the results of two methods."""

METHOD_REVISION = 6
"""It counts the changes to the code of the finish "rigid" and of a drive. `make golden` raises it."""
