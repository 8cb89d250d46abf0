"""The asynchronous mode.  README.md in this folder describes what is generated and checked."""

from .execute import run
from .generate import FEATURES, SLOW_FEATURES, generate
from .network import create, reset

__all__ = ["FEATURES", "SLOW_FEATURES", "create", "generate", "reset", "run"]
