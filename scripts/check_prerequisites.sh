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
        problems+=("A $name compiler is needed, but $1 does not compile $name: install build-essential on Debian, or run \`xcode-select --install\` on macOS")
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
        require Python 3.10 "install it, and name it if necessary, as in \`make demo PYTHON=python3.13\`" "$python" --version || continue
        if ! "$python" -c 'import ensurepip, venv' 2>/dev/null; then
            problems+=("Python's venv and ensurepip modules are needed, but $python lacks one: install python3-venv on Debian")
        fi
        ;;
    node)
        # The build tools need a later Node than the package does.
        require Node 20.17 "install it from https://nodejs.org" node --version
        require npm 9.0 "install it with Node, or install the npm package on Debian" npm --version
        ;;
    cmake) require CMake 3.20 "install the cmake package with apt or Homebrew" cmake --version ;;
    # CC and CXX may have several words.
    c) require_compiler C stdio.h ${CC:-cc} -x c ;;
    c++) require_compiler C++17 optional ${CXX:-c++} -x c++ -std=c++17 ;;
    *) problems+=("'$prerequisite' is not a known prerequisite: choose from rust, python, node, cmake, c and c++") ;;
    esac
done

if ((${#problems[@]} > 0)); then
    echo "Prerequisites are missing or outdated:" >&2
    printf -- '- %s\n' "${problems[@]}" >&2
    exit 1
fi
