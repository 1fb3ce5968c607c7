"""Runs the command line as `python -m cursus_consumer`."""

import sys

from cursus_consumer._cli import main

if __name__ == "__main__":
    sys.exit(main())
