#!/bin/sh
# The seed that continuous integration runs.  It isolates a node for longer than the heartbeat timeout, and kills another.
cd "$(dirname "$0")" || exit 1
exec ../differential/with-release present ./main.py --seed 10 --topology three --faults isolate,kill
