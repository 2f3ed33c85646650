"""What streams and jobs feed to the estimator: the camera, the times, the labels and the network's flow."""
