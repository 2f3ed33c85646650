"""The camera on a drive: its heading, its speed, the road, the parts fixed to it and the carried depth."""
