"""The named studies and fault injection. Only the command line imports this package."""
