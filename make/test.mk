# The tests.

.PHONY: test test-all test-rust test-python test-node test-c build-rust-tests build-c-tests
.PHONY: test-fetch-modes test-simulation build-simulation

# How many Python, Rust or C tests run at a time. Most of them wait on timers, so this may exceed the number of cores.
TEST_JOBS ?= 8

# A test process holds both ends of its clusters' connections, which exceeds macOS's default of 256 descriptors. Node raises its own limit.
DESCRIPTORS := [ $$(ulimit -Sn) = unlimited ] || [ $$(ulimit -Sn) -ge 1024 ] || ulimit -Sn 1024;

# Followed by a suite's name, its language and its command.
SUITE := $(BIN)/python scripts/run_suite.py
# Keeps a run of the second tier from overwriting the log of the first.
SUITE_NAME = $@$(if $(filter 2,$(TEST_TIER)),-2)

##@ Tests

test: dev $(PYTHON_TEST_TOOLS) ## Test the engine and each binding; RELEASE=1 tests the optimised packages, and TEST_JOBS=8 sets the concurrency
	@scripts/run_tests.sh $@ $(TEST_TIER)

test-all: dev $(PYTHON_TEST_TOOLS) ## Also run the second tier: third-party libraries, examples, tools, streams, and the simulation
	@scripts/run_tests.sh $@ $(TEST_TIER) test-fetch-modes test-simulation

CARGO_TEST := cargo test $(WORKSPACE) --exclude cursus-simulation --exclude cursus-scenes --no-fail-fast
# These modules of core/consumer/tests/cluster run once, in polling mode.
SINGLE_MODE := addresses bounds callbacks front_example leaderless mapped_ports monitoring poll_program queries reachability redelivery credential_files signals subscribers wire_v2 wrapped_errors
# These test fetching. The remaining modules run in streaming mode only with CURSUS_TEST_FULL=1, as in `make deep`.
FETCHING := connections control health leaders offset_reset poll streams transactions
OTHER_MODE_TESTS := $(if $(CURSUS_TEST_FULL),,$(FETCHING:%=%::)) $(SINGLE_MODE:%=--skip %::)

# These select targets and not packages, which would change the dependencies' features. `--tests` omits those with `test = false`.
RUST_TIER_1 := --tests
RUST_TIER_2 := $(addprefix --test=,broker conformance exactly_once exporters golden hostile real_broker replay service) $(addprefix --bin=,cursus-generate soak)
# These modules of the first tier's programs belong to the second. Two try every order of events, and one has the shared cases on Wire v1.
RUST_TIER_2_MODULES := exploration interleavings repeats

# Wire v1 meets every attack of hostile.rs. Only a full run also repeats each of them without end.
RUST_REPEATS := $(if $(CURSUS_TEST_FULL),,--skip v1::endless_attacks)

build-rust-tests: $(VENV)/pyvenv.cfg
	$(if $(filter 1 all,$(TEST_TIER)),$(CARGO_TEST) --no-run --quiet $(RUST_TIER_1))
	$(if $(filter 2 all,$(TEST_TIER)),$(CARGO_TEST) --no-run --quiet $(RUST_TIER_2))

# Tests against a real broker keep the default of one thread per core.
RUST_THREADS := $(if $(filter CURSUS_BROKER%,$(.VARIABLES)),,export RUST_TEST_THREADS=$${RUST_TEST_THREADS:-$(TEST_JOBS)};)

# Cargo cannot combine `--tests` with named tests, or `--doc` with any other selection, so each is a suite of its own.
RUST_SUITE = $(SUITE) $(1) Rust $(CARGO_TEST) $(2) || failed=1;

test-rust: build-rust-tests ## Run the Rust tests; for each language, TEST_TIER=2 selects the second tier and TEST_TIER=all both
	@$(DESCRIPTORS) $(RUST_THREADS) failed=0; \
	$(if $(filter 1 all,$(TEST_TIER)),$(call RUST_SUITE,$@,$(RUST_TIER_1) -- $(RUST_TIER_2_MODULES:%=--skip %::))) \
	$(if $(filter 2 all,$(TEST_TIER)),$(call RUST_SUITE,$@-2,$(RUST_TIER_2) -- $(RUST_REPEATS)) $(call RUST_SUITE,$@-doc,--doc)) \
	$(if $(filter 2 all,$(TEST_TIER)),$(foreach name,$(RUST_TIER_2_MODULES),$(call RUST_SUITE,$@-$(name),$(RUST_TIER_1) -- $(name)::))) \
	exit $$failed

test-fetch-modes: $(VENV)/pyvenv.cfg
	$(CARGO_TEST) --no-run --quiet --test cluster --test real_broker
	@$(DESCRIPTORS) $(RUST_THREADS) \
	CURSUS_TEST_MODE=streaming $(SUITE) $@ Rust $(CARGO_TEST) --test cluster --test real_broker -- $(OTHER_MODE_TESTS)

# The sample is for `.ci/run`. It reuses the development build, because optimising the engine takes longer than the short scenes do without.
ifeq ($(SAMPLE),1)
SIMULATION_TEST := env CURSUS_TEST_SEEDS=4 cargo test $(WORKSPACE) --no-fail-fast --test seeds --test scenes
SKIPPED_SIMULATIONS += $(shell cat tests/simulation/long-scenes.txt)
# These test the simulation itself.
SKIPPED_SIMULATIONS += a_seed_is_deterministic a_sequence_of_the_progress_model_is_deterministic each_kind_has_a_fingerprint
else
SIMULATION_TEST := cargo test $(WORKSPACE) --config .cargo/simulation.toml --no-fail-fast --test seeds --test scenes --test threads
endif

build-simulation: $(VENV)/pyvenv.cfg
	$(SIMULATION_TEST) --no-run

test-simulation: build-simulation ## Run the simulation's scenes and a few hundred seeds on an optimised engine; SAMPLE=1 runs the short scenes and a few seeds on the development build
	@$(SUITE) $@ Rust $(SIMULATION_TEST) -- $(SKIPPED_SIMULATIONS:%=--skip %)

# Hundreds of tests start an interpreter. Without a bytecode cache, each would compile its imports, because pip does not.
BYTECODE_CACHE := env PYTHONDONTWRITEBYTECODE= PYTHONPYCACHEPREFIX='$(CURDIR)/target/pycache'
PYTEST := $(BYTECODE_CACHE) $(BIN)/python -m pytest -c python/pyproject.toml --verbose python/tests
PYTHON_TIER_1 := -m 'not second_tier'
PYTHON_TIER_2 := -m second_tier

test-python: dev $(PYTHON_TEST_TOOLS) ## Run the Python tests
	@# Fills the bytecode cache, or each process would compile every test module. The suite reports any error.
	@$(PYTEST) --collect-only $(PYTHON_TIER_$(TEST_TIER)) >/dev/null 2>&1 || true
	@$(DESCRIPTORS) $(SUITE) $(SUITE_NAME) Python $(PYTEST) --numprocesses $(TEST_JOBS) $(PYTHON_TIER_$(TEST_TIER))

NPM_TEST := sh -c 'cd node && npm test'
NODE_TIER_1 := build/*.test.mjs
NODE_TIER_2 := build/second-tier/*.test.mjs build/second-tier/packaging/*.test.mjs
NODE_TIER_all := $(NODE_TIER_1) $(NODE_TIER_2)

test-node: dev-node $(VENV)/pyvenv.cfg ## Run the Node tests
	@CURSUS_TEST_FILES="$${CURSUS_TEST_FILES:-$(NODE_TIER_$(TEST_TIER))}" $(SUITE) $(SUITE_NAME) Node $(NPM_TEST)

BUILD_C_TESTS := MAKEFLAGS=--no-print-directory cmake --build target/c-tests --parallel 2
CTEST := ctest --test-dir target/c-tests --output-on-failure --no-tests=error --parallel $(TEST_JOBS)
C_TIER_1 := --label-exclude second_tier
C_TIER_2 := --label-regex second_tier

build-c-tests: dev-c $(PYTHON_TEST_TOOLS)
	cmake -S c/tests -B target/c-tests -DCMAKE_PREFIX_PATH='$(CURDIR)/target/c' -DPKG_CONFIG='$(CURDIR)/$(BIN)/pkgconf' \
		-DNLOHMANN_JSON="$$(echo '$(CURDIR)'/$(VENV)/lib/python3*/site-packages/nlohmann_json/include)"
	$(BUILD_C_TESTS) --target all $(if $(filter 2 all,$(TEST_TIER)),second_tier)

test-c: build-c-tests ## Run the C and C++ tests
	@$(DESCRIPTORS) $(SUITE) $(SUITE_NAME) C $(CTEST) $(C_TIER_$(TEST_TIER))
