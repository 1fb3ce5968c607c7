# Benchmarks, and the test suites that are too slow for CI.

.PHONY: bench instructions deep release-check check-upgrade check-fresh-clone check-monitoring simulate simulations list-simulations fingerprints explore pythons faults sanitize fuzz soak mutants

target/c/bench-json.o: bench/json.cpp $(VENV)/.test
	@mkdir -p $(@D)
	@$(CXX) -std=c++23 -O2 -DNDEBUG -Wall -Wextra -isystem $(VENV)/lib/python3*/site-packages/nlohmann_json/include -c $< -o $@

# Static where possible: loading the shared library would add almost one instruction per record to C in `make instructions`.
CXX_LIBRARY = $(or $(wildcard $(shell $(CXX) -print-file-name=libstdc++.a)),-lstdc++)

target/c/bench-poll: bench/poll.c bench/work.c bench/work.h target/c/bench-json.o c
	@$(call CC_WITH_CURSUS,-pthread bench/poll.c bench/work.c target/c/bench-json.o $(CXX_LIBRARY),$@)

# These benchmarks need only the Rust binaries and the standard library.
RUST_ONLY = $(filter compressed groups stuck,$(WHAT))

##@ Benchmarks

bench: $(if $(RUST_ONLY),,python node node/node_modules/.ready target/c/bench-poll $(VENV)/.test $(VENV)/.libraries) ## Time each operation in each language, beside other clients; ARGS=--help lists options; WHAT=frameworks, clients, stages, cores, latency, probes, start, memory, scaling, compressed, groups or stuck runs bench/WHAT.py instead
	cargo build --release --locked -p cursus-bench -p cursus-embedded
	@$(if $(RUST_ONLY),,$(PIP) -r bench/requirements.txt)
	@$(if $(RUST_ONLY),,cd bench/handlers && npm ci $(NPM_FLAGS) >/dev/null)
	@$(if $(RUST_ONLY),$(PYTHON),$(BIN)/python) bench/$(or $(WHAT),throughput).py $(ARGS)

instructions: target/c/bench-poll $(VENV)/pyvenv.cfg ## Count CPU instructions per record in C and Rust, and per handler call; needs valgrind
	cargo build --release --locked -p cursus-bench -p cursus-embedded
	$(BIN)/python bench/instructions.py

##@ Long test suites

# Add the repeats that tests/README.md lists under "Full runs".
deep sanitize pythons: export CURSUS_TEST_FULL := 1

# The bindings have one feature each, and `make lint` checks them with and without it.
deep: target/tools/bin/cargo-hack ## Check each cargo feature alone, and run all of the long test suites; takes most of a day
	target/tools/bin/cargo-hack hack check --locked --each-feature -p cursus-consumer -p cursus-embedded
	$(MAKE) test-all
	cargo test --locked -p cursus-simulation --lib
	$(MAKE) simulations
	$(MAKE) explore
	$(MAKE) test-node test-c TEST_TIER=all RELEASE=1
	$(MAKE) pythons
	$(MAKE) check-install
	$(MAKE) check-monitoring
	$(MAKE) faults
	$(MAKE) sanitize
	$(MAKE) fuzz
	$(MAKE) soak
	$(MAKE) mutants
	$(MAKE) instructions

release-check: ## Run a sample of each long suite on Wire v2, and print a summary
	scripts/release_check.sh

check-upgrade: dev $(VENV)/.libraries ## Run the previous release's manual and examples against this build; PARTS='names python node c rust' selects some
	@$(DESCRIPTORS) $(BYTECODE_CACHE) $(BIN)/python scripts/check_upgrade.py $(PARTS)

check-fresh-clone: ## Time `make demo` and `make test` on the last commit, with a new user's home, terminal and limits; GOALS='test test' selects others
	scripts/check_fresh_clone.sh $(or $(GOALS),demo test)

target/c/metrics: c/examples/metrics.c dev-c
	@$(call CC_WITH_CURSUS,-pthread $<,$@)

target/c/slow-service: tests/monitoring/slow_service.c dev-c
	@$(call CC_WITH_CURSUS,-pthread $<,$@)

check-monitoring: dev target/c/metrics target/c/slow-service $(VENV)/.test $(VENV)/.libraries $(PROMETHEUS) ## Scrape the metrics examples with Prometheus and test the alert rules; CURSUS_BROKER_BIN=path names a real broker's executable
	PATH="$$PATH:$(CURDIR)/target/prometheus/usr/bin" $(BIN)/python -m pytest -v -rP -p no:asyncio tests/monitoring $(ARGS)

simulate: ## Run consumers through random faults on a simulated network and clock; SEEDS=10000 runs, or SEED=n to trace one; ARGS=--help lists options
	cargo run --release --locked -p cursus-simulation -- $(if $(SEED),--seed $(SEED),--seeds $(or $(SEEDS),10000)) $(ARGS)

# The simulations of `make deep` and the weekly workflow. Each has its number of seeds, and then its options.
simulation.classic := 80000
simulation.wire-v1 := 10000 --wire-version 1
simulation.subscription := 10000 --subscription
simulation.cooperative := 10000 --cooperative
simulation.multi-topic := 10000 --multi-topic
simulation.handlers := 10000 --handlers
simulation.incidents := 5000 --incidents
simulation.lost-tails := 5000 --lost-tails
simulation.lost-tails-cooperative := 5000 --lost-tails --cooperative
simulation.progress := 100000 --progress
simulation.cluster-restart := 5000 --cluster-restart --wire-version 1
simulation.pattern-jobs := 5000 --pattern-jobs
simulation.catch-up := 1000 --catch-up
SIMULATIONS := $(sort $(patsubst simulation.%,%,$(filter simulation.%,$(.VARIABLES))))
SIMULATION_OPTIONS = $(wordlist 2,$(words $(simulation.$(1))),$(simulation.$(1)))

simulations: $(SIMULATIONS:%=simulation-%) ## Run every kind of simulation; takes hours; SIMULATIONS='name ...' selects some, SEEDS=n sets their size and FROM=n the first seed

simulation-%:
	$(if $(simulation.$*),,$(error There is no simulation "$*": `make list-simulations` prints the names))
	$(MAKE) simulate SEEDS=$(or $(SEEDS),$(firstword $(simulation.$*))) \
		ARGS="--keep-going --from $(or $(FROM),0) $(call SIMULATION_OPTIONS,$*)"

# With the configuration of `make test-simulation`, which builds faster than a release and shares the development build.
fingerprints: ## Print a fingerprint for each seed of each simulation, to compare before and after a refactoring; SEEDS=200 FROM=0 SIMULATIONS='name ...'
	@cargo build $(WORKSPACE) --config .cargo/simulation.toml --bin simulate
	@set -e; $(foreach name,$(SIMULATIONS),echo '# $(name)'; \
		'$(CARGO_OUTPUT)/debug/simulate' --fingerprints --from $(or $(FROM),0) --seeds $(or $(SEEDS),200) $(call SIMULATION_OPTIONS,$(name));)

list-simulations:
	@echo $(SIMULATIONS)

explore: ## Check the state machines under every event order; takes minutes and 3 GB of memory
	cargo test --release --locked -p cursus-consumer -p cursus-assignment --lib -- --ignored --nocapture exploration interleavings

pythons: dev wheel ## Test the portable wheels under every supported Python on this machine; VERSIONS='3.15t ...' selects some
	@$(BIN)/python scripts/pythons.py target/wheel $(VERSIONS)

faults: ## Inject known bugs into a copy of the engine and check that tests catch them; FAULTS='name ...' selects patches from tests/faults
	@$(PYTHON) scripts/faults.py $(FAULTS)

SANITIZERS ?= address thread undefined clang valgrind

# ASan and TSan build libraries of their own.
sanitize: $(if $(filter-out address thread,$(SANITIZERS)),c) $(VENV)/.test $(VENV)/.libraries ## Run the C tests under sanitizers and valgrind, and with clang; installs those tools; SANITIZERS='address thread' selects some
	c/tests/sanitize.sh $(SANITIZERS)

# The corpus starts from recorded broker traffic and is kept in target/fuzz. Failing inputs go to tests/fuzzing/found, which the tests replay.
fuzz: target/tools/bin/cargo-fuzz ## Fuzz the parsers and the C API; SECONDS=60 per target, FUZZ='replies requests settings c' selects targets; installs nightly Rust
	rustup toolchain list | grep -q ^nightly || rustup toolchain install nightly --profile minimal
	mkdir -p tests/fuzzing/found && cargo run --quiet --locked -p cursus-fuzzing --bin seeds target/fuzz/seeds
	export CARGO_PROFILE_RELEASE_LTO=off PATH="$(CURDIR)/target/tools/bin:$$PATH" && \
	for target in $(or $(FUZZ),replies requests settings c); do \
		mkdir -p target/fuzz/$$target && cargo +nightly fuzz run --fuzz-dir tests/fuzzing --features libfuzzer --target-dir target/fuzz/build \
			$$target target/fuzz/$$target target/fuzz/seeds tests/fuzzing/found -- \
			-max_total_time=$(or $(SECONDS),60) -timeout=20 -print_final_stats=1 -artifact_prefix=tests/fuzzing/found/ || exit 1; \
	done

soak: ## Run three consumers with a fault every 20 s, checking for lost records and leaks; MINUTES=60 ARGS='--seed 1'
	cargo run --release --locked -p cursus-soak -- --minutes $(or $(MINUTES),60) $(ARGS)

# Unit tests run first, then slower tests on the survivors. A mutant may loop and exhaust memory, hence the limits. Exit codes 2 and 3
# mean that mutants survived. Select a subset with -F: --shard would select different mutants in the second pass.
MUTANTS := ulimit -v 12000000; PATH="$(CURDIR)/target/tools/bin:$$PATH" cargo mutants --output target/mutants

mutants: target/tools/bin/cargo-mutants ## Run mutation tests on group, offset and delivery code; takes hours; ARGS='-F pattern' selects mutants
	@rm -rf target/mutants && mkdir -p target/mutants
	$(MUTANTS) --timeout 20 $(ARGS) -- --lib -- --skip in_every_order || [ $$? -eq 2 -o $$? -eq 3 ]
	export RUST_TEST_THREADS=24 CURSUS_TEST_MODE=streaming && \
	$(MUTANTS) --iterate --timeout 120 $(ARGS) -- --lib --test cluster -- $(SINGLE_MODE:%=--skip %::)
