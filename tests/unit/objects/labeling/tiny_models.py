"""Tiny `transformers` models with random weights."""

import torch

from semraft.objects.labeling import pretrained

NAMES = {0: "Road", 1: "car, automobile", 2: "spaceship"}
SIZE = {"height": 64, "width": 96}


def save_tiny_models(folder):
    """Save a model of each kind. Biases make each predict cars, whatever its other weights are."""
    torch.manual_seed(0)
    with pretrained._without_broken_torchvision():
        import transformers as hf

        names = {"id2label": NAMES, "label2id": {name: key for key, name in NAMES.items()}}
        semantic = hf.SegformerForSemanticSegmentation(
            hf.SegformerConfig(
                depths=[1] * 4,
                hidden_sizes=[8] * 4,
                num_attention_heads=[1] * 4,
                decoder_hidden_size=8,
                **names,
            )
        )
        semantic.decode_head.classifier.bias.data = torch.tensor([0.0, 50, 0])
        backbone = hf.ResNetConfig(
            embedding_size=8, hidden_sizes=[8] * 4, depths=[1] * 4, out_indices=[1, 2, 3, 4]
        )
        config = hf.DetrConfig(
            backbone_config=backbone, d_model=128, encoder_layers=1, decoder_layers=1, encoder_ffn_dim=8,
            decoder_ffn_dim=8, num_queries=1, **names,
        )  # fmt: skip
        detector, panoptic = hf.DetrForObjectDetection(config), hf.DetrForSegmentation(config)
        for model in (detector, panoptic.detr):
            model.class_labels_classifier.bias.data = torch.tensor([0.0, 50, 0, 0])
        box = detector.bbox_predictor.layers[-1]
        box.weight.data.zero_()
        box.bias.data = torch.tensor([0.25, 0.5, 0.25, 0.5]).logit()  # Center, width and height.
        panoptic.mask_head.output_conv.bias.data.fill_(50)
        vision = {
            "hidden_size": 8,
            "num_hidden_layers": 2,
            "num_attention_heads": 1,
            "mlp_dim": 8,
            "image_size": 96,
        }
        vision |= {"global_attn_indexes": [1], "window_size": 2, "output_channels": 16, "num_pos_feats": 8}
        sam = hf.SamModel(
            hf.SamConfig(
                vision_config=vision,
                prompt_encoder_config={"hidden_size": 16, "image_size": 96},
                mask_decoder_config={"hidden_size": 16, "mlp_dim": 8, "iou_head_hidden_dim": 8},
            )
        )
        square = {"height": 96, "width": 96}
        for name, model, processor in (
            ("semantic", semantic, hf.SegformerImageProcessorPil(size=SIZE)),
            ("detector", detector, hf.DetrImageProcessorPil(size=SIZE)),
            ("panoptic", panoptic, hf.DetrImageProcessorPil(size=SIZE)),
            ("sam", sam, hf.SamImageProcessorPil(size={"longest_edge": 96}, pad_size=square)),
        ):
            model.save_pretrained(folder / name)
            processor.save_pretrained(folder / name)
    return folder
