#!/usr/bin/env bash
# The schedule of `make release-check`: a sample of each long suite, on Wire v2. A failed suite does not stop the others.
#
# Suites that depend on timers run one after another. The CPU-bound ones run meanwhile, at a lower priority.
set -uo pipefail
cd "$(dirname "$0")/.."
read -ra make <<<"${MAKE:-make}"
logs=target/release-check
rm -rf $logs
mkdir -p $logs

# suite ID DESCRIPTION ARGUMENT...: runs make, prints its output when it ends, and adds the result to the summary.
suite() {
    local log=$logs/$1.log description=$2 began=$SECONDS result=passed
    shift 2
    echo "Starting: $description (output in $log)"
    "${make[@]}" --no-print-directory "$@" </dev/null >"$log" 2>&1 || result=FAILED
    printf '\n== %s\n' "$description"
    cat "$log"
    printf '%-7s %5d s  %s\n' $result $((SECONDS - began)) "$description" >>$logs/summary
}

# Bugs in commits, handlers, dead letters and the group protocols of Wire v2.
faults=(
    commit-dropped-in-a-coordinator-move
    cooperative-acknowledged-before-release
    cooperative-auto-converts-the-group
    cooperative-release-without-commit
    cooperative-tokens-out-of-order
    dead-letter-committed-unwritten
    multi-topic-assignment-of-another-topic
    suspension-ignored-by-handlers
)

cpu_bound_suites() {
    make=(nice -n 5 "${make[@]}")
    # --handlers, --incidents, --catch-up and --progress choose the wire version themselves.
    for options in "--wire-version 2" --cooperative --multi-topic --handlers --incidents --catch-up "--lost-tails --wire-version 2" "--lost-tails --cooperative"; do
        suite "simulation${options// /}" "simulation, 400 seeds, $options" simulate SEEDS=400 ARGS="--keep-going $options"
    done
    suite progress "progress model, 2,000 sequences" simulate SEEDS=2000 ARGS="--keep-going --progress"
    suite faults "${#faults[@]} injected bugs" faults FAULTS="${faults[*]}"
    # Each install from source would compile the engine again.
    suite installs "installs of this machine's artifacts" \
        check-install TARGETS="$(rustc --print host-tuple)" ARGS="--ignore=tests/install/test_source.py"
}

# Both sequences need these tools, and must not install them at the same time.
"${make[@]}" --no-print-directory .venv/.libraries || exit

# Ctrl-C does not reach a background job, so give it a process group to stop.
set -m
cpu_bound_suites &
background=$!
set +m
trap 'kill -- -$background 2>/dev/null' EXIT

suite asan ASan sanitize SANITIZERS=address
suite tsan TSan sanitize SANITIZERS=thread
suite fuzzing "fuzzing, 60 s per target" fuzz SECONDS=60
suite soak "soak, 10 minutes" soak MINUTES=10 ARGS="--fault-every 10"
wait $background || exit
suite upgrade "the previous release's manual" check-upgrade
suite fresh-clone "make demo and make test, as a new user" check-fresh-clone

printf '\nSummary, after %d minutes\n' $((SECONDS / 60))
cat $logs/summary
! grep --quiet ^FAILED $logs/summary
