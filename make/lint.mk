# Static checks. Linters and formatters cover source and tests; type checkers cover source only.

.PHONY: lint lint-toolchain lint-rust lint-python lint-node lint-c lint-faults lint-workflows audit

C_FILES = $(foreach folder,c/examples c/tests c/tests/* include include/* bench demo tests/install tests/monitoring tests/windows,$(wildcard $(addprefix $(folder)/*.,c cpp hpp))) bench/work.h
PYTHON_SOURCE := python/cursus_consumer examples demo bench scripts
PYTHON_TESTS := python/tests tests/install tests/monitoring tests/windows

##@ Static checks

lint: lint-rust lint-python lint-node lint-c lint-faults docs-check ## Check formatting, lints, types, generated files and fault patches

# Each Rust release adds lints.
LINT_RUST := 1.100.1

lint-toolchain: ## Run `make lint` with the pinned Rust, which it installs; LINT_RUST=stable selects the newest
	rustup toolchain install $(LINT_RUST) --profile minimal --component clippy,rustfmt --no-self-update
	RUSTUP_TOOLCHAIN=$(LINT_RUST) $(MAKE) --keep-going lint

# Lints against packing several steps into a statement. They leave the tests alone.
PLAIN_CODE := $(addprefix -Dclippy::,needless_for_each match_bool fn_params_excessive_bools)

lint-rust: $(VENV)/pyvenv.cfg
	cargo fmt --all --check
	$(PYO3) cargo clippy $(WORKSPACE) --all-targets -- -D warnings
	@# --all-targets omits the second tier's test programs.
	$(PYO3) cargo clippy $(WORKSPACE) --test '*' -- -D warnings
	$(PYO3) cargo clippy $(WORKSPACE) --exclude cursus-embedded-c $(TEST_LIBRARIES:%=--exclude %) --lib --no-default-features -- -D warnings $(PLAIN_CODE)
	RUSTDOCFLAGS='-D warnings' cargo doc --no-deps --locked -p cursus-consumer -p cursus-embedded --features monitoring,signals
	cargo test $(WORKSPACE) --quiet --bin cursus-generate

lint-python: dev-python $(VENV)/.lint
	$(BIN)/ruff check $(PYTHON_SOURCE) $(PYTHON_TESTS)
	$(BIN)/ruff format --check $(PYTHON_SOURCE) $(PYTHON_TESTS)
	$(BIN)/mypy --config-file python/pyproject.toml $(PYTHON_SOURCE)
	$(BIN)/pyright --project python/pyproject.toml
	$(BIN)/python -m mypy.stubtest cursus_consumer --allowlist python/stubtest-allowlist.txt
	$(BIN)/python scripts/check_version.py

# As in a user's program, the compiler also checks the package's declarations.
TYPE_FLAGS := --noEmit --strict --module nodenext --types node --skipDefaultLibCheck --allowImportingTsExtensions

lint-node: dev-node
	cd node && npm run lint
	cd node && node_modules/.bin/tsc $(TYPE_FLAGS) tests/declarations.mts examples/service.mts

lint-c: dev-c $(VENV)/.lint
	$(BIN)/python scripts/check_abi.py
	@$(BIN)/clang-format --dry-run --Werror $(C_FILES)

lint-faults:
	$(PYTHON) scripts/faults.py --check

# Not part of `make lint`, because pip, npm and cargo cannot install a current actionlint from their registries alone.
lint-workflows: ## Check the GitHub Actions workflows; needs actionlint on PATH
	actionlint

audit: $(VENV)/pyvenv.cfg node/node_modules/.ready target/tools/bin/cargo-deny ## Check dependencies for vulnerabilities, licences, duplicates and sources
	target/tools/bin/cargo-deny check
	cd node && npm audit
	$(PIP) pip-audit==2.10.1 && $(BIN)/pip-audit --requirement python/requirements-dev.txt
