"""The camera files of users, and the camera that is assumed for frames without one."""
