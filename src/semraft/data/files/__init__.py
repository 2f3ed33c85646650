"""Readers and writers of single files: images, flow, arrays, tables and packs."""
