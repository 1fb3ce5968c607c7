#!/usr/bin/env bash
# The schedule of `make test` and `make test-all`, which have already built the packages. A failed suite does not stop the others.
#
#     run_tests.sh GOAL TIER [FURTHER_TARGET...]
#
# Suites that depend on timers run one after another, each with several tests at a time. The later suites are compiled
# meanwhile, at a lower priority. At the lowest, that would starve on a busy machine.
set -euo pipefail
cd "$(dirname "$0")/.."
goal=$1 tier=$2
shift 2
log=$(mktemp)
# Background jobs ignore Ctrl-C.
trap 'kill $(jobs -p) 2>/dev/null || true; rm -f "$log"' EXIT

# The runs below must not reinstall the packages under each other.
make=(make --no-print-directory --keep-going --assume-old=prerequisites --assume-old=dev --assume-old=dev-{python,node,c} "TEST_TIER=$tier")

nice -n 5 "${make[@]}" build-c-tests >/dev/null 2>&1 &
c_build=$!
nice -n 5 "${make[@]}" build-rust-tests >/dev/null 2>&1 &

result=passed
run() {
    "${make[@]}" "$@" 2>&1 | tee -a "$log" || result=FAILED
}

run test-python test-node

# If a build in the background has failed, the suite repeats it and shows its errors.
if wait "$c_build"; then
    run --assume-old=build-c-tests test-c
else
    run test-c
fi
wait
run test-rust "$@"

scripts/summarize_tests.sh "$log"
echo "make $goal: $result"
[ $result = passed ]
