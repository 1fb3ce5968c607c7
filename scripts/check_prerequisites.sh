#!/usr/bin/env bash
# Checks the prerequisites that the arguments name, and reports all missing or outdated ones in one message.
set -u
problems=()

# require NAME MINIMUM REMEDY COMMAND...: compares the first version that the command prints with MINIMUM.
require() {
    local name=$1 minimum=$2 remedy=$3 output
    shift 3
    if ! output=$("$@" 2>&1) || ! [[ $output =~ ([0-9]+)\.([0-9]+) ]]; then
        problems+=("$name $minimum or later is needed, but \`$*\` does not run: $remedy")
        return 1
    fi
    local major=${BASH_REMATCH[1]} minor=${BASH_REMATCH[2]}
    if ((major < ${minimum%.*} || (major == ${minimum%.*} && minor < ${minimum#*.}))); then
        problems+=("$name $minimum or later is needed, but $1 is $major.$minor: $remedy")
        return 1
    fi
}

# require_compiler NAME HEADER COMMAND...
require_compiler() {
    local name=$1 header=$2
    shift 2
    if ! echo "#include <$header>" | "$@" -fsyntax-only - >/dev/null 2>&1; then
        problems+=("A $name compiler is needed, but $1 does not compile $name: install GCC 16, or run \`xcode-select --install\` on macOS")
    fi
}

for prerequisite in "$@"; do
    case $prerequisite in
    rust)
        minimum=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' "$(dirname "$0")/../Cargo.toml")
        require Rust "$minimum" "install it from https://rustup.rs, or run \`rustup update\`" cargo --version
        ;;
    python)
        python=${PYTHON:-python3}
        require Python 3.15 "install it, and name it if necessary, as in \`make demo PYTHON=python3.15\`" "$python" --version || continue
        if ! "$python" -c 'import ensurepip, venv' 2>/dev/null; then
            problems+=("Python's venv and ensurepip modules are needed, but $python lacks one: install python3-venv on Debian")
        fi
        ;;
    node)
        require Node 26.0 "install it from https://nodejs.org" node --version
        require npm 11.0 "install it with Node" npm --version
        ;;
    cmake) require CMake 4.4 "install it from https://cmake.org/download, or with Homebrew" cmake --version ;;
    # CC and CXX may have several words.
    c) require_compiler C23 stdckdint.h ${CC:-cc} -x c -std=c23 ;;
    c++) require_compiler C++23 expected ${CXX:-c++} -x c++ -std=c++23 ;;
    *) problems+=("'$prerequisite' is not a known prerequisite: choose from rust, python, node, cmake, c and c++") ;;
    esac
done

if ((${#problems[@]} > 0)); then
    echo "Prerequisites are missing or outdated:" >&2
    printf -- '- %s\n' "${problems[@]}" >&2
    exit 1
fi
