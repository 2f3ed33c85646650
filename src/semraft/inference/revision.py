"""The revision of the method, which keeps a job or a submission from mixing the results of two methods."""

METHOD_REVISION = 27
"""The revision of the finish "rigid" and of a drive's estimates. Every release has a new one.

Between releases, raise it for a change whose results must not be mixed with earlier results.
"""
