"""The synchronous mode.  README.md describes what a mode provides."""

from .execute import create, reset, run
from .generate import FEATURES, SLOW_FEATURES, generate

__all__ = ["FEATURES", "SLOW_FEATURES", "create", "generate", "reset", "run"]
