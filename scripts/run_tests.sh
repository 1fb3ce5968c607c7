#!/usr/bin/env bash
# The schedule of `make test` and `make test-all`, which have already built the packages. A failed suite does not stop the others.
#
#     run_tests.sh GOAL TIER [FURTHER_TARGET...]
#
# Two suites run at a time, because each alone would leave a core idle while its tests wait on timers. Rust's is first,
# because it takes longest with its build.
set -euo pipefail
cd "$(dirname "$0")/.."
goal=$1 tier=$2
shift 2
log=$(mktemp)
trap 'rm -f "$log"' EXIT

# The runs below must not reinstall the packages under each other.
make=(make --no-print-directory --keep-going --assume-old=prerequisites --assume-old=dev --assume-old=dev-{python,node,c} "TEST_TIER=$tier")

result=passed
# Unlike the shell's background jobs, these do not ignore Ctrl-C.
echo test-rust test-node test-c test-python | xargs -n 1 -P 2 "${make[@]}" 2>&1 | tee -a "$log" || result=FAILED
if [ $# -gt 0 ]; then
    "${make[@]}" "$@" 2>&1 | tee -a "$log" || result=FAILED
fi

scripts/summarize_tests.sh "$log"
echo "make $goal: $result"
[ $result = passed ]
