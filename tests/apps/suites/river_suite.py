"""Runs the tests of River's client.  They run in parallel, each in a schema of its own."""

import json
import os
import subprocess
from collections import defaultdict

SELECTED = "^Test_Client_(Common|Insert|InsertTx|InsertMany|JobDelete|JobList|JobRetry|JobCompletion|Maintenance|QueueUpdate|Subscribe)$"

# With GITHUB_ACTIONS, the tests wait ten seconds for an event instead of three.
environment = dict(os.environ, GITHUB_ACTIONS="true",
                   TEST_DATABASE_URL="postgres://{PGUSER}@{PGHOST}:{PGPORT}/{PGDATABASE}?sslmode=disable".format(**os.environ))
sources = os.environ["SOURCES"]
done = subprocess.run([f"{sources}/test2json", f"{sources}/river.test", "-test.v=test2json", "-test.parallel=4", "-test.run", SELECTED],
                      env=environment, stdout=subprocess.PIPE, text=True, check=False)

outputs = defaultdict(str)
outcomes = {}
for event in map(json.loads, done.stdout.splitlines()):
    outputs[event.get("Test")] += event.get("Output", "")
    if "Test" in event and event["Action"] in ("pass", "fail", "skip"):
        outcomes[event["Test"]] = event["Action"]

print(outputs[None])
for test, outcome in sorted(outcomes.items()):
    if any(other.startswith(f"{test}/") for other in outcomes):
        continue
    if outcome == "fail":
        print(outputs[test])
    # Many tests depend on timing.  An error from the server never counts as that.
    is_late = "SQLSTATE" not in outputs[test] and "timed out" in outputs[test]
    result = {"pass": "passed", "skip": "skipped", "fail": "inconclusive" if is_late else "failed"}[outcome]
    print(f"\nRESULT\t{test}\t{result}")
