# The development build, shared by the demo, the tests and the linters. It writes to the same places as release.mk.
#
# Cargo chooses the dependencies' features from the selected packages, and recompiles when they change. These targets therefore select
# the whole workspace and package its libraries themselves: maturin and `napi build` can select only one package.

.PHONY: dev dev-libraries dev-python dev-node dev-c generate

WHEEL := $(VENV)/wheel
SHARED := $(if $(filter Darwin,$(shell uname -s)),dylib,so)
WORKSPACE := --workspace --locked
# No package uses these libraries, and the dependencies have the same features without them.
TEST_LIBRARIES := cursus-c-as-rust cursus-exploration cursus-fuzzing cursus-simulation
PYO3 := PYO3_BUILD_EXTENSION_MODULE=1 PYO3_PYTHON='$(CURDIR)/$(BIN)/python'

BUILD_FLAGS := $(WORKSPACE) $(TEST_LIBRARIES:%=--exclude %)
BUILT = $(CARGO_OUTPUT)/debug

# Compiles the C program $(1) to $(2) against the library in target/c.
CC_WITH_CURSUS = $(CC) -std=gnu23 -O2 -Wall -Wextra -Itarget/c/include $(1) -Ltarget/c/lib -lcursus_consumer -Wl,-rpath,'$(CURDIR)/target/c/lib' -o $(2)

dev: dev-python dev-node target/c/demo-worker ## Build all packages without optimisation, into .venv, node/ and target/c

target/c/demo-worker: demo/worker.c dev-c
	@$(call CC_WITH_CURSUS,$<,$@)

ifdef RELEASE
dev-python: python
dev-node: node
dev-c: c
else
dev-libraries: $(VENV)/pyvenv.cfg
	@mkdir -p '$(BUILT)/napi-types'
	$(PYO3) NAPI_TYPE_DEF_TMP_FOLDER='$(BUILT)/napi-types' cargo build $(BUILD_FLAGS) --lib --bin cursus-consumer

dev-python: dev-libraries $(VENV)/.build
	@echo "Installing the Python package into $(VENV)"
	@$(BIN)/python scripts/install_dev_wheel.py '$(BUILT)/lib_native.$(SHARED)'

# `make lint-node` checks the types.
dev-node: dev-libraries $(NODE_TOOLS)
	@echo "Building the Node package in node/"
	@node node/scripts/package-addon.mjs '$(BUILT)/libcursus_consumer_node.$(SHARED)' '$(BUILT)/napi-types'
	@cd node && npm run --silent build -- --noCheck

# The static library takes long to prepare, and only the second tier of the tests links it.
dev-c: STATIC_LIBRARY = $(if $(NEEDS_ALL_TOOLS),ON,OFF)
dev-c: dev-libraries
	@echo "Installing the C libraries into target/c"
	@$(call INSTALL_C_LOCALLY,$(BUILT))
endif

generate: ## Regenerate package types, C headers and reference pages from the engine's tables
	cargo build $(WORKSPACE) --bin cursus-generate
	'$(CARGO_OUTPUT)/debug/cursus-generate'
