# The tests.

.PHONY: test test-core test-rust test-simulation test-variants test-fetch-modes test-node-versions test-python test-node test-c build-rust-tests build-c-tests
.PHONY: test-python-variants test-python-versions test-node-packaging test-c-variants build-simulation

# How many Python, Rust or C tests run at a time. Most of them wait on timers, so this may exceed the number of cores.
TEST_JOBS ?= 6

# A test process holds both ends of its clusters' connections, which exceeds macOS's default of 256 descriptors. Node raises its own limit.
DESCRIPTORS := [ $$(ulimit -Sn) = unlimited ] || [ $$(ulimit -Sn) -ge 1024 ] || ulimit -Sn 1024;

# Followed by a suite's name, its language and its command.
SUITE := $(BIN)/python scripts/run_suite.py

OLDEST_NODE := 20.0.0
NEWEST_NODE := 26.10.0

##@ Tests

test: dev $(VENV)/.test ## Run the tests of every language; RELEASE=1 tests the optimised packages, and TEST_JOBS=6 sets the concurrency
	@scripts/run_tests.sh

test-variants: test-fetch-modes test-python-variants test-node-packaging test-node-versions test-c-variants ## Test packaging, leaks, the other fetch modes, and the oldest and newest Node

test-core: test-rust test-fetch-modes test-simulation ## Run the Rust tests in every fetch mode, and the simulation sample

CARGO_TEST := cargo test $(WORKSPACE) --exclude cursus-simulation --no-fail-fast
# These modules of core/consumer/tests/cluster run once, in polling mode.
SINGLE_MODE := addresses bounds front_example leaderless mapped_ports queries reachability readme redelivery released_api credential_files wire_v2

build-rust-tests: $(VENV)/pyvenv.cfg
	$(CARGO_TEST) --no-run --quiet

# Tests against a real broker keep the default of one thread per core.
RUST_THREADS := $(if $(filter CURSUS_BROKER%,$(.VARIABLES)),,export RUST_TEST_THREADS=$${RUST_TEST_THREADS:-$(TEST_JOBS)};)

test-rust: build-rust-tests
	@$(DESCRIPTORS) $(RUST_THREADS) $(SUITE) $@ Rust $(CARGO_TEST)

test-fetch-modes: build-rust-tests
	@$(DESCRIPTORS) $(RUST_THREADS) failed=0; \
	for mode in streaming auto; do \
		CURSUS_TEST_MODE=$$mode $(SUITE) $@-$$mode Rust $(CARGO_TEST) --test cluster --test real_broker -- $(SINGLE_MODE:%=--skip %::) || failed=1; \
	done; exit $$failed

SIMULATION_TEST := cargo test $(WORKSPACE) --config .cargo/simulation.toml --no-fail-fast --test seeds --test scenes

build-simulation: $(VENV)/pyvenv.cfg
	$(SIMULATION_TEST) --no-run

test-simulation: build-simulation ## Run a sample of the simulation, which needs an optimised build of the engine
	@$(SUITE) $@ Rust $(SIMULATION_TEST)

# Hundreds of tests start an interpreter. Without a bytecode cache, each would compile its imports, because pip does not.
BYTECODE_CACHE := env PYTHONDONTWRITEBYTECODE= PYTHONPYCACHEPREFIX='$(CURDIR)/target/pycache'
PYTEST := $(BYTECODE_CACHE) $(BIN)/python -m pytest -c python/pyproject.toml --verbose python/tests

test-python: dev $(VENV)/.test ## Run the Python tests
	@$(DESCRIPTORS) $(SUITE) $@ Python $(PYTEST) --numprocesses $(TEST_JOBS) -m 'not variant'

test-python-variants: dev $(VENV)/.test
	@$(DESCRIPTORS) $(SUITE) $@ Python $(PYTEST) --numprocesses 2 -m variant

test-python-versions: dev-python ## Run the tests of threads, asyncio, signals and exit under the other supported Pythons on this machine
	@$(DESCRIPTORS) $(BYTECODE_CACHE) TEST_JOBS=$(TEST_JOBS) $(BIN)/python scripts/pythons.py

NPM_TEST := sh -c 'cd node && npm test'

test-node: dev-node $(VENV)/pyvenv.cfg ## Run the Node tests; test-node-on-24 runs them and the packaging tests on that version, which it installs
	@$(SUITE) $@ Node $(NPM_TEST)

test-node-packaging: dev-node $(VENV)/pyvenv.cfg
	@CURSUS_TEST_FILES='build/packaging/*.test.mjs' $(SUITE) $@ Node $(NPM_TEST)

test-node-on-%: dev-node $(VENV)/pyvenv.cfg target/node/%/node_modules/node/bin/node target/npm/.ready
	@PATH="$(CURDIR)/target/node/$*/node_modules/node/bin:$(CURDIR)/target/npm/node_modules/.bin:$$PATH" \
		CURSUS_TEST_FILES="$${CURSUS_TEST_FILES:-build/*.test.mjs build/packaging/*.test.mjs}" $(SUITE) $@ Node $(NPM_TEST)

# The test tools need a later Node than the oldest. It runs the tests of record memory and async context, whose rules differ between versions.
test-node-versions: target/node/$(OLDEST_NODE)/node_modules/node/bin/node test-node-on-$(NEWEST_NODE)
	@$(SUITE) test-node-on-$(OLDEST_NODE) Node $< --test --test-reporter=spec $(patsubst %,node/build/%.test.mjs,buffers context records)

BUILD_C_TESTS := MAKEFLAGS=--no-print-directory cmake --build target/c-tests --parallel 2
CTEST := ctest --test-dir target/c-tests --output-on-failure --no-tests=error --parallel $(TEST_JOBS)

build-c-tests: dev-c $(VENV)/.test
	cmake -S c/tests -B target/c-tests -DCMAKE_PREFIX_PATH='$(CURDIR)/target/c' -DPKG_CONFIG='$(CURDIR)/$(BIN)/pkgconf' \
		-DNLOHMANN_JSON="$$(echo '$(CURDIR)'/$(VENV)/lib/python3*/site-packages/nlohmann_json/include)"
	$(BUILD_C_TESTS)

test-c: build-c-tests ## Run the C and C++ tests
	@$(DESCRIPTORS) $(SUITE) $@ C $(CTEST) --label-exclude variant

test-c-variants: build-c-tests
	$(BUILD_C_TESTS) --target variants
	@$(DESCRIPTORS) $(SUITE) $@ C $(CTEST) --label-regex variant
