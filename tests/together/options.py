"""What one run is asked to do."""

import os
import random
from dataclasses import dataclass
from pathlib import Path

THREE_NODES, REFEREE, STOCK = TOPOLOGIES = ("three", "referee", "stock")
PATIENCE = int(os.environ.get("MTM_TEST_TIMEOUT") or 180)


@dataclass(frozen=True)
class Options:
    """main.py describes most fields.  "directory" is empty at first, and holds the servers and the evidence."""

    seed: int
    topology: str
    directory: Path
    duration: float = 120
    patience: int = PATIENCE
    faults: tuple[str, ...] = ()
    without: tuple[str, ...] = ()
    settings: tuple[str, ...] = ()
    keep: bool = False


def topology_of(seed: int) -> str:
    return random.Random(f"topology {seed}").choice([THREE_NODES, THREE_NODES, REFEREE])
