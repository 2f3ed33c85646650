"""The scripts that compute the results in the manual."""
