"""The camera's motion and the road's plane, which `two_view` estimates."""
