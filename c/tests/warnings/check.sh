#!/bin/sh
# check.sh SOURCE COMPILER FLAGS...: the compiler must warn of exactly those lines of SOURCE that end with "// warning".
set -eu
source=$1
shift
output=$(LC_ALL=C "$@" -Wall -Wextra -Wpedantic -fsyntax-only "$source" 2>&1) || { echo "$output"; exit 1; }
expected=$(grep -n '// warning$' "$source" | sed "s|:.*||; s|^|$(basename "$source"):|")
found=$(echo "$output" | sed -n 's|^.*/\([^/:]*:[0-9]*\):[0-9]*: warning: .*|\1|p' | uniq)
if [ -z "$expected" ] || [ "$found" != "$expected" ]; then
  printf '%s\n\nexpected warnings at:\n%s\n' "$output" "$expected"
  exit 1
fi
