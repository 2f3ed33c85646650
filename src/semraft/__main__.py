"""The entry point of `python -m semraft`, which is equivalent to the command `semraft`."""

from semraft.cli.main import main

if __name__ == "__main__":
    main()
