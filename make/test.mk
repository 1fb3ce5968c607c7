# The tests.

.PHONY: test test-core test-rust test-simulation test-variants test-fetch-modes test-node-versions test-python test-node test-c build-rust-tests build-c-tests

# How many Python, Rust or C tests run at a time. Most of them wait on timers, so this may exceed the number of cores.
TEST_JOBS ?= 6

# A test process holds both ends of its clusters' connections, which exceeds macOS's default of 256 descriptors. Node raises its own limit.
DESCRIPTORS := [ $$(ulimit -Sn) = unlimited ] || [ $$(ulimit -Sn) -ge 1024 ] || ulimit -Sn 1024;

# The oldest and the newest supported Node. They run the tests of record memory and async context, whose rules differ between versions.
NODES := $(foreach version,20.0.0 26.10.0,target/node/$(version)/node_modules/node/bin/node)

test: dev $(VENV)/.test ## Run the tests of every language; RELEASE=1 tests the optimised packages, and TEST_JOBS=6 sets the concurrency
	scripts/run_tests.sh

test-variants: test-fetch-modes test-node-versions ## Repeat tests in the other fetch modes, and on the oldest and newest Node

test-core: test-rust test-fetch-modes test-simulation ## Run the Rust tests in every fetch mode, and the simulation sample

CARGO_TEST := cargo test $(WORKSPACE) --exclude cursus-simulation --no-fail-fast
# These modules of core/consumer/tests/cluster run once, in polling mode.
SINGLE_MODE := addresses bounds front_example leaderless mapped_ports queries reachability readme redelivery released_api credential_files wire_v2

build-rust-tests:
	$(CARGO_TEST) --no-run

# Tests against a real broker keep the default of one thread per core.
RUST_THREADS := $(if $(filter CURSUS_BROKER%,$(.VARIABLES)),,export RUST_TEST_THREADS=$${RUST_TEST_THREADS:-$(TEST_JOBS)};)

test-rust:
	@$(DESCRIPTORS) $(RUST_THREADS) $(CARGO_TEST)

test-fetch-modes:
	@$(DESCRIPTORS) $(RUST_THREADS) failed=0; \
	for mode in streaming auto; do \
		echo "Fetch mode: $$mode"; \
		CURSUS_TEST_MODE=$$mode $(CARGO_TEST) --test cluster --test real_broker -- $(SINGLE_MODE:%=--skip %::) || failed=1; \
	done; exit $$failed

test-simulation: ## Run a sample of the simulation, which needs an optimised build of the engine
	cargo test $(WORKSPACE) --config .cargo/simulation.toml --no-fail-fast --test seeds --test scenes

# Hundreds of tests start an interpreter. Without a bytecode cache, each would compile its imports, because pip does not.
test-python: dev $(VENV)/.test ## Run the Python tests
	@$(DESCRIPTORS) PYTHONDONTWRITEBYTECODE= PYTHONPYCACHEPREFIX='$(CURDIR)/target/pycache' \
		$(BIN)/python -m pytest -c python/pyproject.toml --numprocesses $(TEST_JOBS) python/tests

test-node: dev-node ## Run the Node tests
	cd node && npm test

test-node-versions: dev-node $(NODES)
	cd node && node_modules/.bin/tsc --project tests --noCheck
	cd node && for node in $(NODES); do ../$$node --test --test-reporter=spec build/buffers.test.mjs build/context.test.mjs build/records.test.mjs || exit 1; done

build-c-tests: dev-c $(VENV)/.test
	cmake -S c/tests -B target/c-tests -DCMAKE_PREFIX_PATH='$(CURDIR)/target/c' -DPKG_CONFIG='$(CURDIR)/$(BIN)/pkgconf' \
		-DNLOHMANN_JSON="$$(echo '$(CURDIR)'/$(VENV)/lib/python3*/site-packages/nlohmann_json/include)"
	MAKEFLAGS=--no-print-directory cmake --build target/c-tests --parallel 2

test-c: build-c-tests ## Run the C and C++ tests
	@$(DESCRIPTORS) ctest --test-dir target/c-tests --output-on-failure --parallel $(TEST_JOBS)
