"""The candidate flows, and the choice among them."""
