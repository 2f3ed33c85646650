"""The clips of a memory card are grouped into trips by the times and the cameras in their names."""

from pathlib import Path

import pytest

from semraft.inference.jobs import chapters
from semraft.inference.jobs.lengths import VideoLength

CARDS = {
    "Viofo": [
        "Movie/2024_0501_080000_001F Movie/RO/2024_0501_080100_003F Movie/2024_0501_080201_005F",
        "Movie/2024_0501_080001_002R Movie/RO/2024_0501_080100_004R",
        "Movie/Parking/2024_0501_080301_007PF",
        "Movie/2024_0503_173000_009F",
    ],
    "BlackVue": [
        "20240501_080000_NF 20240501_080055_EF 20240501_080155_MF 20240501_080254_NF",
        "20240501_080000_NR 20240501_080055_ER",
    ],
    "70mai": [
        "Normal/Front/NO20240501-080000-000001F Event/Front/EV20240501-080100-000002F",
        "Normal/Back/NO20240501-080200-000003B",
    ],
    "Thinkware with the copy of an event": [
        "cont_rec/REC_2024_05_01_08_00_00_F cont_rec/REC_2024_05_01_08_01_00_F",
        "evt_rec/EVT_2024_05_01_08_00_57_F",
    ],
    "Nextbase": ["Videos/240501_080000_001_FH Protected/240501_080100_002_FH", "Videos/240501_080200_003_RH"],
    "Vantrue": ["Normal/20240501_080000_0001_N_A Event/20240501_080100_0002_E_A", "20240501_080200_0003_N_B"],
    "Mio": ["Normal/F/FILE240501-080000F Event/F/EMER240501-080100F", "Normal/F/FILE240501-090000F"],
    "Tesla": [
        "SavedClips/2024-05-01_08-01-05/2024-05-01_08-00-00-front RecentClips/2024-05-01_08-01-01-front",
        "RecentClips/2024-05-01_08-02-01-back",
    ],
    "openpilot": ["1a--5c0f--9/fcamera 1a--5c0f--10/fcamera", "1a--5c0f--12/fcamera", "1a--5c0f--11/dcamera"],
    "comma2k19": [
        "2018-07-27--06-03-57/3/video 2018-07-27--06-03-57/4/video",
        "2018-07-27--06-50-48/5/video",
    ],
    "midnight": ["20241231/20241231235930_0060 20250101/20250101000030_0060"],
    "day first": ["31-05-2024_23h59m30s 01-06-2024_00h00m30s", "02-06-2024_00h01m30s"],
    "Unix time": ["1714550400000 1714550460000", "1714559000000"],
    "a missing clip": ["20240501_080000", "20240501_080200 20240501_080300"],
    "numbered cameras": ["20240501_080000_00 20240501_080101_00", "20240501_080001_01 20240501_080100_01"],
    "named cameras": ["cam1_20240501_080000", "cam2_20240501_080000"],
    "two cars": ["car1/20240501_080000", "car2/20240501_080100"],
    "one time for all chapters": ["V_20240501_080000_1 V_20240501_080000_2", "V_20240501_090000_1"],
    "times in the folders": ["20240501_080000/front 20240501_080100/front", "20240501_080200/rear"],
    "only dates": ["2024-05-01_001 2024-05-01_002", "2024-05-03_003"],
    "only numbers": ["GRMN0001 GRMN0002"],
}
"""The recordings on each card. Every clip lasts a minute."""


@pytest.mark.parametrize("card", CARDS)
def test_a_card_is_split_into_its_recordings(card, monkeypatch):
    monkeypatch.setattr(chapters, "read_length", lambda path, track: VideoLength(1800, 60.0, (1080, 1920)))
    recordings = [[Path(f"/card/{name}.mp4") for name in names.split()] for names in CARDS[card]]
    videos = sorted(path for paths in recordings for path in paths)
    assert sorted(chapters.group_chapters(videos)) == sorted(recordings)
