"""The flow of the static scene, which `static_scene` estimates."""
