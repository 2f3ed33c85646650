"""Layered scenes for pre-training: objects of arbitrary shape that move independently over a background."""
