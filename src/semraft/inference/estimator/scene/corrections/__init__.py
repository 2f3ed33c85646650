"""The stages after the first choice: the labels, the hidden parts and the marks of moving pixels."""
