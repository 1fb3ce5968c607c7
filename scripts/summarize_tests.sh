#!/usr/bin/env bash
# Adds up what run_suite.py has reported in the given logs: one total per language, the failures, and the overall total.
set -euo pipefail

LC_ALL=C awk '
    function counts(name) {
        return sprintf("%d passed, %d failed, %d skipped", passed[name], failed[name], skipped[name])
    }
    function add(name) {
        passed[name] += $3
        failed[name] += $5
        skipped[name] += $7
    }
    /^[A-Za-z]+ tests: [0-9]+ passed, .* s$/ {
        if (!($1 in passed)) languages[++known] = $1
        add($1)
        add("total")
    }
    /^[A-Za-z]+ failure: |^make.*: \*\*\* / && !seen[$0]++ { failures = failures $0 "\n" }
    END {
        print "\nSummary"
        for (i = 1; i <= known; i++) print languages[i] " tests: " counts(languages[i])
        printf "%s", failures
        print "total: " counts("total")
    }
' "$@"
