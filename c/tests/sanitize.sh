#!/usr/bin/env bash
# The C tests where mistakes with memory and threads show: under AddressSanitizer with LeakSanitizer and under ThreadSanitizer, with the
# libraries and Rust's own standard library built for them; under UndefinedBehaviorSanitizer; under valgrind; and compiled by clang.
# `make sanitize` calls it, once `make c` has built what is installed in target/c.
set -euo pipefail
cd "$(dirname "$0")/../.."
root=$PWD
target=x86_64-unknown-linux-gnu
toolchain=${NIGHTLY:-nightly}
json=$(echo "$root"/.venv/lib/python3*/site-packages/nlohmann_json/include)

for tool in clang valgrind; do
    command -v $tool >/dev/null || apt-get install --yes --no-install-recommends $tool
done
rustup toolchain list | grep -q "^$toolchain" || rustup toolchain install "$toolchain" --profile minimal
rustup component add rust-src --toolchain "$toolchain"

# build NAME PREFIX OPTION...: the tests, against what is installed there.
build() {
    local name=$1 prefix=$2
    shift 2
    cmake -S c/tests -B "target/sanitize/$name" -DCMAKE_PREFIX_PATH="$prefix" -DNLOHMANN_JSON="$json" \
        -DPKG_CONFIG="$root/.venv/bin/pkgconf" "$@" >/dev/null
    cmake --build "target/sanitize/$name" --parallel 2
}

# run NAME OPTION...: all of them but the examples, which have no part in this.
run() {
    local name=$1
    shift
    printf '\n%s\n' "$name"
    ctest --test-dir "target/sanitize/$name" --output-on-failure --parallel 3 --exclude-regex "examples|^static${EXCEPT:-}" "$@"
}

# instrumented NAME SHORT: both libraries and the standard library built for a sanitizer, whose runtime is Rust's.
instrumented() {
    local name=$1 short=$2 folder=$root/target/sanitize/$1-library
    RUSTFLAGS="-Zsanitizer=$name" CARGO_TARGET_DIR=$folder cargo "+$toolchain" build --quiet -Zbuild-std --target $target \
        --locked -p cursus-consumer-c -p cursus-embedded-c
    cmake -S c -B "$folder/cmake" -DCURSUS_BUILT="$folder/$target/debug" -DSTRIP= -DCURSUS_STATIC=OFF -DCMAKE_INSTALL_PREFIX="$folder/installed" >/dev/null
    cmake --install "$folder/cmake" >/dev/null
    build "$name" "$folder/installed" -DSANITIZER="$name" \
        -DSANITIZER_RUNTIME="$(rustc "+$toolchain" --print sysroot)/lib/rustlib/$target/lib/librustc-nightly_rt.$short.a"
}

# A fork leaves behind what belonged to its parent's threads, and ThreadSanitizer can't follow one that has threads of its own.
forks="in_a_fork|in_the_middle|outlives_main"

instrumented address asan
EXCEPT="|$forks" run address
ASAN_OPTIONS=detect_leaks=0 run address --tests-regex "$forks"

instrumented thread tsan
TSAN_OPTIONS="suppressions=$root/c/tests/thread.supp" EXCEPT="|$forks" run thread

build undefined "$root/target/c" -DCMAKE_CXX_FLAGS="-fsanitize=undefined -fno-sanitize-recover=all"
run undefined

build clang "$root/target/c" -DCMAKE_C_COMPILER=clang -DCMAKE_CXX_COMPILER=clang++
run clang

# The runtime's threads are there until the end, and what they hold with them: that is no leak. Nor is what the wrong cases hold, which end in
# the middle.
build valgrind "$root/target/c" \
    "-DCMAKE_CROSSCOMPILING_EMULATOR=valgrind;--quiet;--error-exitcode=9;--leak-check=full;--errors-for-leak-kinds=definite;--show-leak-kinds=definite;--suppressions=$root/c/tests/valgrind.supp"
# One case has half a second between two polls, which is too little for a program that runs so slowly.
EXCEPT="|$forks|wrong|a-poll-may-wait-longer" run valgrind
