"""The public label tables have the classes of their benchmarks."""

import numpy as np

from semraft.data.labels.native_classes import label_fields, native_classes


def test_the_benchmarks_classes_have_their_train_ids():
    counts = {"label-ids": 19, "train-ids": 19, "bdd100k": 19, "camvid": 11, "viper-ids": 23}
    assert {table: len(native_classes(table)) for table in counts} == counts
    road_parking_rider_bicycle = np.array([[7, 9, 25, 33]], np.uint8)
    fields = label_fields("labels2", road_parking_rider_bicycle, "label-ids")
    assert fields["class_ids2"].tolist() == [[0, 255, 12, 18]]
    assert fields["labels2"].tolist() == [[0, 0, 8, 9]]
    sky_animal_truck = np.array([[2, 21, 27]], np.uint8)
    assert label_fields("labels1", sky_animal_truck, "viper-ids")["class_ids1"].tolist() == [[0, 255, 22]]
