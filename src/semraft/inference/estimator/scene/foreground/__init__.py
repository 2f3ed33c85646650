"""The motions of labeled and unlabeled objects."""
