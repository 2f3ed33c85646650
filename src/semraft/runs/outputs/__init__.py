"""The rules that decide whether an output may be written."""
