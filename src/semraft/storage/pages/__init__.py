"""What all web pages share: their rendering, their charts, their scripts and their styles."""
