"""What makes two networks or two requests the same, for every command that resumes its predictions."""
