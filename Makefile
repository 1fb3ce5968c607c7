# The door to everything. A machine needs Rust, Python 3.10 or newer with venv, Node 20 or newer with npm, a C++17 compiler, CMake and make.

PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
WHEEL := $(VENV)/wheel
C_FILES = $(foreach ending,c cpp hpp,$(wildcard c/*/*.$(ending) c/*/*/*.$(ending) bench/*.$(ending) demo/*.$(ending)))
PYTHON_FILES := python/cursus_consumer python/tests examples demo bench scripts
# napi always passes --target to cargo. The Python and C builds do the same, so that the engine is compiled only once.
HOST = $(shell rustc --print host-tuple)

.DEFAULT_GOAL := help
.PHONY: help demo test test-core test-python test-node test-c simulate explore mutants faults fuzz audit sbom lint bench instructions sanitize soak deep generate reference python wheel pythons node c install

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-10s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

demo: python node target/c/demo-worker ## Watch a group read a cluster and live through failures; or BROKERS=h:p[,h:p] TOPIC=t to read a real one, GROUP=g to join
	@$(BIN)/python demo $(if $(BROKERS),--brokers '$(BROKERS)') $(if $(TOPIC),--topic '$(TOPIC)') \
		$(if $(GROUP),--group '$(GROUP)') $(if $(filter 1,$(COMMIT)),--commit)

target/c/demo-worker: demo/worker.c c
	@$(call CC_WITH_CURSUS,$<,$@)

target/c/bench-poll: bench/poll.c c
	@$(call CC_WITH_CURSUS,$<,$@)

# A program and what becomes of it, built against what `make c` has installed.
CC_WITH_CURSUS = $(CC) -O2 -Wall -Wextra $(1) $$(PKG_CONFIG_PATH=target/c/lib/pkgconfig $(BIN)/pkgconf --cflags --libs cursus-consumer) \
	-Wl,-rpath,'$(CURDIR)/target/c/lib' -o $(2)

test: test-core test-python test-node test-c ## Run every test

test-core:
	cargo test --workspace --locked

test-python: python node target/c/demo-worker
	$(BIN)/python -m pytest -c python/pyproject.toml python/tests

# The oldest and the newest supported Node. They run the tests of record memory, whose rules differ between versions.
NODES := $(foreach version,20.0.0 26.10.0,target/node/$(version)/node_modules/node/bin/node)

test-node: node $(NODES)
	cd node && npm test
	cd node && for node in $(NODES); do ../$$node --test --test-reporter=spec build/buffers.test.mjs build/records.test.mjs || exit 1; done

target/node/%/node_modules/node/bin/node:
	mkdir -p target/node/$* && cd target/node/$* && echo '{"private": true}' >package.json && \
		npm install --loglevel=error --no-audit --no-fund node@$*

test-c: python c
	$(call BUILD_C_TESTS,target/c-tests)
	ctest --test-dir target/c-tests --output-on-failure --parallel 4

# A folder to build in, and more options. JSON for the cases, and pkgconf, come with the Python tools.
BUILD_C_TESTS = cmake -S c/tests -B $(1) -DCMAKE_PREFIX_PATH='$(CURDIR)/target/c' \
	-DNLOHMANN_JSON="$$(echo '$(CURDIR)'/$(VENV)/lib/python3*/site-packages/nlohmann_json/include)" \
	-DPKG_CONFIG='$(CURDIR)/$(BIN)/pkgconf' $(2) && cmake --build $(1) --parallel 2

explore: ## Take membership and assignments through every order of events in larger worlds, and let threads meet at the queue: minutes, 3 GB
	cargo test --release --locked -p cursus-consumer --lib -- --ignored --nocapture membership::exploration delivery::interleavings
	cargo test --release --locked -p cursus-assignment --lib -- --ignored --nocapture exploration

lint: python node c docs-check ## Check formatting, lints, types, and that what is generated is current
	cargo fmt --all --check
	cargo clippy --workspace --all-targets --locked -- -D warnings
	cargo clippy -p cursus-bindings-common -p cursus-consumer-node -p cursus-consumer-python --lib --no-default-features --locked -- -D warnings
	RUSTDOCFLAGS='-D warnings' cargo doc --no-deps --locked -p cursus-consumer -p cursus-embedded
	cargo test --workspace --locked --quiet --tests what_is_generated_is_current
	$(BIN)/ruff check $(PYTHON_FILES)
	$(BIN)/ruff format --check $(PYTHON_FILES)
	$(BIN)/mypy --config-file python/pyproject.toml python/cursus_consumer python/tests examples demo bench scripts
	$(BIN)/pyright --project python/pyproject.toml
	$(BIN)/python -m mypy.stubtest cursus_consumer --allowlist python/stubtest-allowlist.txt
	$(BIN)/python scripts/check_version.py
	$(BIN)/python scripts/check_abi.py
	$(BIN)/clang-format --dry-run --Werror $(C_FILES)
	cd node && npm run lint

# WHAT=wire needs only the Rust binaries and the standard library.
WIRE_ONLY = $(filter wire,$(WHAT))

bench: $(if $(WIRE_ONLY),,python node target/c/bench-poll) ## Measure the engine, C, Python and Node beside a bare loop that reads the same frames, and draw it. WHAT=latency, start, memory, scaling, wire for the rest
	cargo build --release --locked -p cursus-bench -p cursus-embedded
	@$(if $(WIRE_ONLY),,$(BIN)/pip install --quiet --disable-pip-version-check -r bench/requirements.txt)
	$(if $(WIRE_ONLY),$(PYTHON),$(BIN)/python) bench/$(or $(WHAT),throughput).py $(or $(ARGS),$(if $(WHAT),,--chart docs/throughput.svg))

instructions: target/c/bench-poll ## Count the processor's instructions per record, in C beside the engine's own API in Rust; needs valgrind
	cargo build --release --locked -p cursus-bench -p cursus-embedded
	$(BIN)/python bench/instructions.py

simulate: ## Run seeded schedules of faults on a simulated network and clock. SEEDS=10000; or SEED=n for all that happens in one; ARGS=--shrink, ARGS=--subscription for groups of all topics
	cargo run --release --locked -p cursus-simulation -- $(if $(SEED),--seed $(SEED),--seeds $(or $(SEEDS),10000)) $(ARGS)

deep: ## What takes long, most of a day: 100,000 seeds, large worlds of the exploration, every Python, deliberate faults, sanitizers, fuzzing, an hour of soak, mutation
	$(MAKE) simulate SEEDS=$(or $(SEEDS),90000) ARGS=--keep-going
	$(MAKE) simulate SEEDS=$(or $(SEEDS),10000) ARGS="--keep-going --subscription"
	$(MAKE) explore
	$(MAKE) pythons
	$(MAKE) faults
	$(MAKE) sanitize
	$(MAKE) instructions
	$(MAKE) fuzz
	$(MAKE) soak
	$(MAKE) mutants

sanitize: python c ## Run the C tests under sanitizers and valgrind, and compile them with clang: some minutes. It installs what it needs
	c/tests/sanitize.sh

soak: ## A group of three processes under a fault every 20 s: what is lost, what grows. MINUTES=60; ARGS='--seed 1'
	cargo run --release --locked -p cursus-soak -- --minutes $(or $(MINUTES),60) $(ARGS)

# The quick tests first; what they let through meets the exploration of membership and the engine's tests on a cluster. A
# mutant may loop for ever and take all memory with it, hence the limits. Exit codes 2 and 3 say that some got through. A part is
# chosen by -F, since --shard would count anew in the second pass and take others.
MUTANTS := ulimit -v 12000000; PATH="$(CURDIR)/target/tools/bin:$$PATH" cargo mutants --output target/mutants

mutants: target/tools/bin/cargo-mutants ## Break membership, fences, offsets and commits in small ways, see which no test notices: hours. ARGS='-F membership/'
	@rm -rf target/mutants && mkdir -p target/mutants
	$(MUTANTS) --timeout 20 $(ARGS) -- --lib -- --skip in_every_order || [ $$? -eq 2 -o $$? -eq 3 ]
	RUST_TEST_THREADS=24 && export RUST_TEST_THREADS && \
	$(MUTANTS) --iterate --timeout 120 $(ARGS) -- --lib --test streaming

faults: ## Put deliberate faults into a copy of the engine, each to be caught by the test it names: some minutes. FAULTS='name name'
	@$(PYTHON) scripts/faults.py $(FAULTS)

# It begins with what was recorded from brokers. What it learns stays in target/fuzz, so that the next run goes on from there. An input that breaks
# something is written to tests/fuzzing/found, where the tests replay it.
fuzz: target/tools/bin/cargo-fuzz ## Look for bytes that break what takes any, for SECONDS=60 each. FUZZ='replies requests settings c'; needs a nightly Rust
	mkdir -p tests/fuzzing/found && cargo run --quiet --locked -p cursus-fuzzing --bin seeds target/fuzz/seeds
	export CARGO_PROFILE_RELEASE_LTO=off PATH="$(CURDIR)/target/tools/bin:$$PATH" && \
	for target in $(or $(FUZZ),replies requests settings c); do \
		mkdir -p target/fuzz/$$target && cargo +nightly fuzz run --fuzz-dir tests/fuzzing --features libfuzzer --target-dir target/fuzz/build \
			$$target target/fuzz/$$target target/fuzz/seeds tests/fuzzing/found -- \
			-max_total_time=$(or $(SECONDS),60) -timeout=20 -print_final_stats=1 -artifact_prefix=tests/fuzzing/found/ || exit 1; \
	done

audit: $(VENV)/.ready node/node_modules/.ready target/tools/bin/cargo-deny ## Look at what this is built of: known holes, licences, duplicates, sources
	target/tools/bin/cargo-deny check
	cd node && npm audit
	$(BIN)/pip install --quiet --disable-pip-version-check pip-audit==2.10.1 && $(BIN)/pip-audit --requirement python/requirements-dev.txt

# The tool writes a file beside every manifest there is. A wheel has its own in it.
sbom: target/tools/bin/cargo-cyclonedx ## Write what each package is built of, as CycloneDX, to target/sbom
	@mkdir -p target/sbom
	@target/tools/bin/cargo-cyclonedx cyclonedx --quiet --format json --override-filename shipped-sbom
	@for package in python node c/consumer c/embedded; do \
		mv bindings/$$package/shipped-sbom.json target/sbom/$$(echo $$package | tr / -).json || exit 1; \
	done
	@git clean --quiet --force -- '*shipped-sbom.json'
	@ls target/sbom/*.json

target/tools/bin/cargo-deny:
	cargo install --locked --version 0.22.2 --root target/tools cargo-deny

target/tools/bin/cargo-cyclonedx:
	cargo install --locked --version 0.5.10 --root target/tools cargo-cyclonedx

target/tools/bin/cargo-fuzz:
	cargo install --locked --version 0.13.2 --root target/tools cargo-fuzz

target/tools/bin/cargo-mutants:
	cargo install --locked --version 27.1.0 --root target/tools cargo-mutants

c: ## Build the C libraries, and leave them installed in target/c
	@echo "Building the engine and the C libraries: some minutes the first time, seconds later."
	@$(BUILD_C)
	@$(MAKE) --silent install PREFIX='$(CURDIR)/target/c' LIBDIR= DESTDIR=

BUILD_C = cargo build --quiet --release --locked --target $(HOST) -p cursus-consumer-c -p cursus-embedded-c && \
	ln -f target/$(HOST)/release/libcursus_*_c.* target/release

# Only what isn't there yet is built here: whoever installs may be somebody else, who has no Rust.
install: target/release/libcursus_consumer_c.a ## Install what `make c` has built, with headers and what finds it. PREFIX=/usr/local; LIBDIR=lib; DESTDIR=
	@folder=$$(mktemp -d) && trap 'rm -rf "$$folder"' EXIT && \
	{ cmake -S c -B "$$folder" -DCMAKE_INSTALL_PREFIX='$(or $(PREFIX),/usr/local)' $(if $(LIBDIR),-DCMAKE_INSTALL_LIBDIR='$(LIBDIR)') && \
		DESTDIR='$(DESTDIR)' cmake --install "$$folder"; } >"$$folder/log" || { cat "$$folder/log"; exit 1; }

target/release/libcursus_consumer_c.a:
	$(BUILD_C)

reference: python ## Write the reference of the Python package as pages, in target/reference
	@$(BIN)/python -W ignore scripts/reference.py target/reference && echo target/reference/index.html

generate: ## Write what is generated from the tables: settings, errors, statistics, the embedded cluster's commands
	cargo run --quiet --locked -p cursus-generate

python: $(VENV)/.ready ## Build the Python package and leave it installed in .venv
	@rm -rf $(WHEEL)
	@echo "Building the engine and the Python package: some minutes the first time, seconds later."
	@cd python && ../$(BIN)/maturin build --quiet --locked --release --target $(HOST) --out ../$(WHEEL)
	@$(BIN)/pip install --quiet --disable-pip-version-check --force-reinstall --no-deps $(WHEEL)/*.whl

# It builds for glibc, and for musl with LIBC=musl, which Alpine has.
# A linker takes the newest version of each of glibc's symbols that it finds; zig has the old ones too. Its own unwinder would
# be linked in, and crash where Python ends a thread that polls, at exit: glibc unwinds by libgcc_s.
GLIBC = --compatibility manylinux_2_17 -- -C link-arg="$$($(CC) -print-file-name=libgcc_s.so.1)"
MUSL := $(shell uname -m)-unknown-linux-musl

wheel: $(VENV)/.ready ## Build the Python wheel for any Linux with glibc 2.17 or newer, in target/wheel; or with musl 1.2: LIBC=musl
	@$(BIN)/pip install --quiet --disable-pip-version-check ziglang==0.17.1
	@$(if $(filter musl,$(LIBC)),rustup target add $(MUSL))
	@rm -rf target/wheel
	@cd python && PATH="$(CURDIR)/$(BIN):$$PATH" maturin build --quiet --locked --release --out ../target/wheel \
		--zig $(if $(filter musl,$(LIBC)),--target $(MUSL) --compatibility musllinux_1_2,$(GLIBC))

pythons: python wheel node target/c/demo-worker ## Run the Python tests with that wheel under every supported Python that is on this machine
	@$(BIN)/python scripts/pythons.py target/wheel/*.whl

# An environment of another interpreter than the one that is asked for is made anew. Where none is asked for, any will do.
INTERPRETER = $(shell $(1) -c 'import sys; print(sys.base_prefix, sys.hexversion)')
ifneq ($(and $(filter-out file,$(origin PYTHON)),$(wildcard $(BIN)/python)),)
ifneq ($(call INTERPRETER,$(PYTHON)),$(call INTERPRETER,$(BIN)/python))
.PHONY: $(VENV)/.ready
endif
endif

# The tools are installed again only when their list changes.
$(VENV)/.ready: python/requirements-dev.txt
	$(PYTHON) -m venv --clear $(VENV)
	$(BIN)/pip install --quiet --disable-pip-version-check -r $<
	@touch $@

node: node/node_modules/.ready ## Build the Node package in node/
	@echo "Building the engine and the Node package: some minutes the first time, seconds later."
	@cd node && npm run --silent addon && npm run --silent build

node/node_modules/.ready: node/package-lock.json
	cd node && npm ci --loglevel=error --no-audit --no-fund
	@touch $@

-include docs/docs.mk
