#!/usr/bin/env bash
# The schedule of `make test`, which has already built the packages. A failed suite does not stop the others.
#
# Suites that depend on timers run one after another, each with several tests at a time. The CPU-bound work, which is to compile
# the later suites and to simulate, runs meanwhile at a lower priority. At the lowest, it would starve on a busy machine.
set -euo pipefail
cd "$(dirname "$0")/.."
logs=$(mktemp -d)
# Background jobs ignore Ctrl-C.
trap 'kill $(jobs -p) 2>/dev/null || true; rm -rf "$logs"' EXIT

# The runs below must not reinstall the packages under each other.
make=(make --no-print-directory --keep-going --assume-old=dev --assume-old=dev-{python,node,c})

nice -n 5 "${make[@]}" build-c-tests >"$logs/c" 2>&1 &
c_build=$!
nice -n 5 "${make[@]}" build-rust-tests test-simulation >"$logs/simulation" 2>&1 &
simulation=$!

failed=0
"${make[@]}" test-python test-node || failed=1

if wait "$c_build"; then
    "${make[@]}" --assume-old=build-c-tests test-c || failed=1
else
    cat "$logs/c"
    failed=1
fi

# Cargo's lock makes this wait for a build in the background.
"${make[@]}" test-rust || failed=1

wait "$simulation" || failed=1
cat "$logs/simulation"
exit "$failed"
