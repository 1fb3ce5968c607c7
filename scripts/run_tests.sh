#!/usr/bin/env bash
# The schedule of `make test`, which has already built the packages. A failed suite does not stop the others.
#
# Suites that depend on timers run one after another, each with several tests at a time. The later suites are compiled
# meanwhile, at a lower priority. At the lowest, that would starve on a busy machine.
set -euo pipefail
cd "$(dirname "$0")/.."
logs=$(mktemp -d)
# Background jobs ignore Ctrl-C.
trap 'kill $(jobs -p) 2>/dev/null || true; rm -rf "$logs"' EXIT

# The runs below must not reinstall the packages under each other.
make=(make --no-print-directory --keep-going --assume-old=dev --assume-old=dev-{python,node,c})

nice -n 5 "${make[@]}" build-c-tests >"$logs/c" 2>&1 &
c_build=$!
nice -n 5 "${make[@]}" build-rust-tests >/dev/null 2>&1 &

failed=0
"${make[@]}" test-python test-node || failed=1

if wait "$c_build"; then
    "${make[@]}" --assume-old=build-c-tests test-c || failed=1
else
    cat "$logs/c"
    failed=1
fi

# If the build in the background has failed, this run repeats its errors.
wait
"${make[@]}" test-rust || failed=1
exit "$failed"
