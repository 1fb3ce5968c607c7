# Fully optimised packages: local builds, installation and release artifacts.

.PHONY: python node c install wheel dist check-install check-windows test-windows sbom

# `napi build` always passes --target to cargo. The Python and C builds do the same, so that the engine is compiled only once.
HOST = $(shell rustc --print host-tuple)

##@ Optimised packages

python: $(VENV)/.build ## Build the optimised Python package and install it into .venv
	@rm -rf $(WHEEL)
	$(BIN)/maturin build --locked --profile release --target $(HOST) --interpreter $(BIN)/python --out $(WHEEL)
	@$(PIP) --force-reinstall --no-deps $(WHEEL)/*.whl

node: $(NODE_TOOLS) ## Build the optimised Node package in node/
	cd node && npm run --silent addon && npm run --silent build

# The copies in target/release let `make install` work without cargo and its configuration.
BUILD_C = cargo build --release --locked --target $(HOST) -p cursus-consumer-c -p cursus-embedded-c -p cursus-command && \
	mkdir -p target/release && rm -f target/release/libcursus_*_c.* target/release/cursus-consumer && \
	cp '$(CARGO_OUTPUT)/$(HOST)'/release/libcursus_*_c.* '$(CARGO_OUTPUT)/$(HOST)'/release/cursus-consumer target/release

STATIC_LIBRARY := ON

# Installs the libraries in folder $(1) under prefix $(2), with LIBDIR $(3) and DESTDIR $(4).
INSTALL_C = folder=$$(mktemp -d) && trap 'rm -rf "$$folder"' EXIT && \
	{ cmake -S c -B "$$folder" -DCURSUS_STATIC=$(STATIC_LIBRARY) -DCURSUS_BUILT='$(1)' -DCMAKE_INSTALL_PREFIX='$(2)' $(if $(3),-DCMAKE_INSTALL_LIBDIR='$(3)') && \
		DESTDIR='$(4)' cmake --install "$$folder"; } >"$$folder/log" || { cat "$$folder/log"; exit 1; }
INSTALL_C_LOCALLY = $(call INSTALL_C,$(1),$(CURDIR)/target/c,,)

c: ## Build the optimised C libraries and the command, and install them into target/c
	@scripts/check_prerequisites.sh rust c cmake
	$(BUILD_C)
	@$(call INSTALL_C_LOCALLY,$(CURDIR)/target/release)

# Builds only if the libraries are missing, because under sudo there may be no Rust.
install: target/release/libcursus_consumer_c.a target/release/cursus-consumer ## Install the C libraries, headers and command that `make c` builds; PREFIX=/usr/local LIBDIR=lib DESTDIR=
	@$(call INSTALL_C,$(CURDIR)/target/release,$(or $(PREFIX),/usr/local),$(LIBDIR),$(DESTDIR))

target/release/libcursus_consumer_c.a target/release/cursus-consumer:
	$(BUILD_C)

##@ Releasing

wheel: $(VENV)/.dist target/tools/bin/cargo-bundle-licenses ## Build portable wheels for this architecture in target/wheel; LIBC=musl for Alpine
	$(BIN)/python scripts/dist.py --wheels-only $(if $(filter musl,$(LIBC)),$(subst -gnu,-musl,$(HOST)),$(HOST))

dist: $(VENV)/.dist $(NODE_TOOLS) target/tools/bin/cargo-bundle-licenses ## Build all release artifacts and their checksums in target/dist; TARGETS='triple ...' selects Rust targets
	$(BIN)/python scripts/dist.py $(TARGETS)

check-install: dev-python dist $(VENV)/.test $(VENV)/.libraries ## Install every package outside the checkout, from git and from target/dist, and run a consumer
	$(BIN)/python -m pytest -v -rs -p no:asyncio tests/install $(ARGS)

check-windows: TARGETS = x86_64-pc-windows-gnu
check-windows: dist node/node_modules/.ready ## Build the Windows artifacts and test them under Wine; ARGS='python node c console' selects suites
	$(BIN)/python tests/windows/run.py $(ARGS)

test-windows: ## On Windows, build the packages from source and run the suites of check-windows
	python tests/windows/run.py $(ARGS)

# The tool writes a file beside every manifest. Wheels contain their own SBOM.
sbom: target/tools/bin/cargo-cyclonedx ## Write a CycloneDX SBOM for each package and the command to target/sbom
	@mkdir -p target/sbom
	@target/tools/bin/cargo-cyclonedx cyclonedx --quiet --format json --override-filename shipped-sbom
	@for package in python node c/consumer c/embedded; do \
		mv bindings/$$package/shipped-sbom.json target/sbom/$$(echo $$package | tr / -).json || exit 1; \
	done
	@mv core/command/shipped-sbom.json target/sbom/command.json
	@git clean --quiet --force -- '*shipped-sbom.json'
	@ls target/sbom/*.json
