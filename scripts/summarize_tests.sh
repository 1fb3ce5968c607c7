#!/usr/bin/env bash
# Prints the counts of every test runner in the given logs, and then the failed tests.
set -euo pipefail
log=$(mktemp)
trap 'rm -f "$log"' EXIT
# Remove colours, and the summaries that the logs already have.
LC_ALL=C sed -e $'s/\e\\[[0-9;]*m//g' -e '/^Summary$/,/^make test: /d' "$@" >"$log"

printf '\nSummary\n'
awk '
    # The line of an integration test lacks the crate name, so take it from the preceding unit tests.
    /cargo test .*--bin cursus-generate/ { name = "generated files" }
    /^Fetch mode: / { crate = $3 " mode" }
    /cargo test .*simulation.toml/ { crate = "simulation" }
    /^ +Running unittests / { name = $NF; gsub(/.*\/|-[0-9a-f]+\)$/, "", name); crate = name }
    /^ +Running tests\// { name = crate " " $2 }
    # A crate that contains only tests.
    /^ +Running (runner\/)?[a-z]+\.rs / { name = $NF; gsub(/.*\/|-[0-9a-f]+\)$/, "", name) }
    /^ +Doc-tests / { name = $2 " documentation" }
    /^test result:/ && !/ 0 passed; 0 failed; 0 ignored;/ { print name ": " $0 }
    # Node prints one count per line.
    /^ℹ tests / { node = "node: " $3 " tests" }
    /^ℹ (pass|fail|cancelled|skipped) / { node = node ", " $3 " " $2 }
    /^ℹ todo / { print node }
    /^[0-9]+% tests passed/ { print "ctest: " $0 }
    /^=+ .*(passed|failed|error|no tests ran).* =+$/ { print "pytest: " $0 }
' "$log"
# The names of failed tests come last, because the end of a long log is what a reader sees first.
failures='^(FAILED|ERROR) |^test .* FAILED$|^error: test failed|^ *✖ |^[[:space:]]+[0-9]+ - .* \(.*\)$|^make.*: \*\*\* '
if grep --text --quiet -E "$failures" "$log"; then
    printf '\nFailures\n'
    # A fetch mode is named only if one of its tests failed.
    grep --text -E "$failures|^Fetch mode: " "$log" | awk '
        /^Fetch mode: / { heading = $0; next }
        /^test / && heading { print heading }
        { heading = ""; print }
    '
fi
