#!/usr/bin/env bash
# The schedule of `make release-check`: a sample of each long suite, on Wire v2. A failed suite does not stop the others.
# `MAKE='make -n' scripts/release_check.sh` prints the commands instead.
set -uo pipefail
cd "$(dirname "$0")/.."
read -ra make <<<"${MAKE:-make}"
summary=
failed=0

# suite NAME ARGUMENT...: runs make, and adds the result to the summary.
suite() {
    local name=$1 began=$SECONDS result=passed
    shift
    printf '\n== %s\n' "$name"
    "${make[@]}" --no-print-directory "$@" </dev/null || { result=FAILED; failed=1; }
    summary+=$(printf '%-7s %5d s  %s' $result $((SECONDS - began)) "$name")$'\n'
}

# Bugs in commits, handlers, dead letters and the group protocols of Wire v2.
faults=(
    commit-dropped-in-a-coordinator-move
    cooperative-acknowledged-before-release
    cooperative-auto-converts-the-group
    cooperative-release-without-commit
    dead-letter-committed-unwritten
    drain-outlasts-the-coordinator
    multi-topic-assignment-of-another-topic
    suspension-ignored-by-handlers
)
suite "${#faults[@]} injected bugs" faults FAULTS="${faults[*]}"

# --handlers and --progress choose the wire version themselves.
for options in "--wire-version 2" --cooperative --multi-topic --handlers "--lost-tails --wire-version 2" "--lost-tails --cooperative"; do
    suite "simulation, 400 seeds, $options" simulate SEEDS=400 ARGS="--keep-going $options"
done
suite "progress model, 2,000 sequences" simulate SEEDS=2000 ARGS="--keep-going --progress"

suite "ASan" sanitize SANITIZERS=address
suite "TSan" sanitize SANITIZERS=thread
suite "fuzzing, 60 s per target" fuzz SECONDS=60
suite "soak, 10 minutes" soak MINUTES=10 ARGS="--wire-version 2 --fault-every 10"
# Each install from source would compile the engine again.
suite "installs of this machine's artifacts" check-install TARGETS="$(rustc --print host-tuple)" ARGS="--ignore=tests/install/test_source.py"

printf '\nSummary, after %d minutes\n%s' $((SECONDS / 60)) "$summary"
exit $failed
