"""Fine-tuning on drives without ground truth, composed of the prediction job and the trainer."""
