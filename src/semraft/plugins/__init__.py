"""Plugins: Python files or modules that add loss terms, datasets and architectures.

A plugin is imported only when the user names it. Runs and checkpoints record plugins but never import them.
"""
