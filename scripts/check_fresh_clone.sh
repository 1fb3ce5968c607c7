#!/usr/bin/env bash
# Runs make on the last commit as a new user would: in a fresh clone, without privileges, with an empty home, under a
# path with a space, with few descriptors, with cargo's output outside the clone, and in a developer's terminal.
#
#     check_fresh_clone.sh GOAL...
set -euo pipefail
cd "$(dirname "$0")/.."
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
clone="$folder/My Projects/cursus-consumer"
mkdir "$folder/home"
git -c advice.detachedHead=false clone --quiet --no-hardlinks . "$clone"

# rustup's proxies do not work with an empty home.
rust=$(rustc --print sysroot)
run=(env)
if [ "$(id -u)" = 0 ]; then
    # Other users cannot read a toolchain in root's home. Python and Node must be installed for all users.
    if [[ $rust == "$HOME"/* ]]; then
        mkdir "$folder/rust"
        cp -R "$rust"/{bin,lib} "$folder/rust"
        rust=$folder/rust
    fi
    PATH=$(tr : '\n' <<<"$PATH" | grep -v "^$HOME/" | paste -sd : -)
    chown -R nobody "$folder"
    run=(setpriv --reuid=nobody --regid="$(id -g nobody)" --clear-groups env USER=nobody LOGNAME=nobody)
fi

unset CARGO_HOME RUSTUP_HOME MAKELEVEL "${!XDG_@}"
# These are the default soft limits of macOS and of Linux.
ulimit -Sn 256
ulimit -Hn 1024
cd "$clone"
run+=(HOME="$folder/home" PATH="$rust/bin:$PATH" CARGO_TARGET_DIR="$folder/cargo output")
echo "Node $("${run[@]}" node --version)"
for goal in "$@"; do
    TIMEFORMAT="make $goal took %0lR, with %0lU of user and %0lS of system CPU time"
    time "${run[@]}" "${PYTHON:-python3}" scripts/developer_terminal.py make "$goal"
done
