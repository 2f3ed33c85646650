"""Tiny `transformers` models with random weights."""

import json
import re

import torch
from safetensors.torch import load, save_file

from semraft.models import hub

NAMES = {0: "Road", 1: "car, automobile", 2: "spaceship"}
SIZE = {"height": 64, "width": 96}


def save_tiny_models(folder):
    """Save a model of each kind. Biases make each predict cars, whatever its other weights are."""
    torch.manual_seed(0)
    with hub._without_broken_torchvision():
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


def save_published_families(folder):
    """Save tiny models of more families, with the flaws that their published files have."""
    torch.manual_seed(0)
    with hub._without_broken_torchvision():
        import transformers as hf

        names = {"id2label": {0: "Pickup Truck", 1: "Lamp"}, "label2id": {"Pickup Truck": 0, "Lamp": 1}}
        sizes = {
            "encoder_hidden_dim": 16, "encoder_in_channels": [16] * 3, "encoder_ffn_dim": 8, "d_model": 16,
            "decoder_in_channels": [16] * 3, "decoder_ffn_dim": 8, "decoder_layers": 2, "num_queries": 2,
        }  # fmt: skip
        backbone = hf.RTDetrResNetConfig(
            embedding_size=8, hidden_sizes=[16] * 4, depths=[1] * 4, out_indices=[2, 3, 4]
        )
        for name, model in (
            (
                "rt_detr",
                hf.RTDetrV2ForObjectDetection(hf.RTDetrV2Config(backbone_config=backbone, **sizes, **names)),
            ),
            (
                "d_fine",
                hf.DFineForObjectDetection(hf.DFineConfig(backbone_config=backbone, **sizes, **names)),
            ),
        ):
            head = model.model.decoder.class_embed[-1]
            head.weight.data.zero_()
            head.bias.data = torch.tensor([0.55, 0.01]).logit()
            if name == "d_fine":  # It adds an estimate of the box's quality to the score.
                model.model.decoder.lqe_layers[-1].reg_conf.layers[-1].weight.data.zero_()
            model.save_pretrained(folder / name)
            hf.RTDetrImageProcessorPil(size=SIZE).save_pretrained(folder / name)
        config = folder / "rt_detr" / "config.json"
        config.write_text(config.read_text("utf-8").replace("RTDetrV2For", "RtDetrV2For"))

        swin = hf.SwinConfig(
            embed_dim=8, depths=[1] * 4, num_heads=[1] * 4, window_size=2, out_indices=[1, 2, 3, 4]
        )
        segmenter = hf.Mask2FormerForUniversalSegmentation(
            hf.Mask2FormerConfig(
                backbone_config=swin, feature_size=32, mask_feature_size=32, hidden_dim=32, encoder_layers=1,
                decoder_layers=2, encoder_feedforward_dim=8, dim_feedforward=8, num_queries=1, **names,
            )
        )  # fmt: skip
        segmenter.class_predictor.bias.data = torch.tensor([50.0, 0, 0])
        segmenter.save_pretrained(folder / "mask2former")
        hf.Mask2FormerImageProcessorPil(size=SIZE).save_pretrained(folder / "mask2former")
        file = folder / "mask2former" / "model.safetensors"
        weights = load(file.read_bytes())  # Windows cannot replace a file that is mapped into memory.
        kept = {
            key: value
            for key, value in weights.items()
            if not re.search(r"encoder\.(swin\.)?layernorm\.", key)
        }
        assert len(kept) == len(weights) - 2
        save_file(kept, file, {"format": "pt"})

        hiera = hf.Sam2HieraDetConfig(
            hidden_size=8, embed_dim_per_stage=[8, 16, 32, 64], blocks_per_stage=[1] * 4,
            num_attention_heads_per_stage=[1] * 4, global_attention_blocks=[],
            window_size_per_stage=[8, 4, 2, 2],
        )  # fmt: skip
        vision = {"backbone_config": hiera, "backbone_channel_list": [64, 32, 16, 8], "fpn_hidden_size": 16}
        hf.Sam2Model(
            hf.Sam2Config(
                vision_config=vision | {"backbone_feature_sizes": [[32, 32], [16, 16], [8, 8]]},
                prompt_encoder_config={"hidden_size": 16, "image_size": 128},
                mask_decoder_config={"hidden_size": 16, "mlp_dim": 8, "iou_head_hidden_dim": 8},
            )
        ).save_pretrained(folder / "sam2")
    for family, name in (
        ("eomt", "EomtForUniversalSegmentation"),
        ("oneformer", "OneFormerForUniversalSegmentation"),
    ):
        (folder / family).mkdir()
        (folder / family / "config.json").write_text(
            json.dumps({"model_type": family, "architectures": [name]})
        )
    return folder
