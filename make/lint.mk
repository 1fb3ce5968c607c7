# Static checks. Linters and formatters cover source and tests; type checkers cover source only.

.PHONY: lint lint-rust lint-python lint-node lint-c lint-api audit

C_FILES = $(foreach folder,c/examples c/tests c/tests/* include include/* bench demo tests/install,$(wildcard $(addprefix $(folder)/*.,c cpp hpp)))
PYTHON_SOURCE := python/cursus_consumer examples demo bench scripts
PYTHON_TESTS := python/tests tests/install

lint: lint-python lint-node lint-c lint-rust lint-api docs-check ## Check formatting, lints, types, generated files and API compatibility

# Cargo locks its build directory, so let the tests have it first.
ifneq ($(filter test,$(MAKECMDGOALS)),)
lint-rust lint-api: | test-rust
endif

lint-rust: $(VENV)/pyvenv.cfg
	nice cargo fmt --all --check
	$(PYO3) nice cargo clippy $(WORKSPACE) --all-targets -- -D warnings
	$(PYO3) nice cargo clippy $(WORKSPACE) --exclude cursus-embedded-c --lib --no-default-features -- -D warnings
	RUSTDOCFLAGS='-D warnings' nice cargo doc --no-deps --locked -p cursus-consumer -p cursus-embedded
	nice cargo test $(WORKSPACE) --quiet --bin cursus-generate

lint-python: dev-python $(VENV)/.lint
	$(BIN)/ruff check $(PYTHON_SOURCE) $(PYTHON_TESTS)
	$(BIN)/ruff format --check $(PYTHON_SOURCE) $(PYTHON_TESTS)
	nice $(BIN)/mypy --config-file python/pyproject.toml $(PYTHON_SOURCE)
	nice $(BIN)/pyright --project python/pyproject.toml
	nice $(BIN)/python -m mypy.stubtest cursus_consumer --allowlist python/stubtest-allowlist.txt
	$(BIN)/python scripts/check_version.py

lint-node: dev-node
	cd node && nice npm run lint

lint-c: dev-c $(VENV)/.lint
	$(BIN)/python scripts/check_abi.py
	@$(BIN)/clang-format --dry-run --Werror $(C_FILES)

lint-api: dev-node $(VENV)/.lint ## Check that the released Rust, Python and TypeScript APIs are still there
	nice $(BIN)/python scripts/check_api.py

audit: $(VENV)/pyvenv.cfg node/node_modules/.ready target/tools/bin/cargo-deny ## Check dependencies for vulnerabilities, licences, duplicates and sources
	target/tools/bin/cargo-deny check
	cd node && npm audit
	$(PIP) pip-audit==2.10.1 && $(BIN)/pip-audit --requirement python/requirements-dev.txt
