"""Carrying a solved pair's scene through the next pairs, which costs far less than solving them."""
