# Needs Rust, Python 3.15+ with venv, Node 26+ with npm, C23 and C++23 compilers and CMake 4.4+. `make help` lists the targets.

PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin

# Which tests the test targets run: 1, 2 or all. CONTRIBUTING.md defines the tiers.
TEST_TIER := $(if $(filter test-all,$(MAKECMDGOALS)),all,1)
ifeq ($(filter 1 2 all,$(TEST_TIER)),)
$(error TEST_TIER is "$(TEST_TIER)": choose 1, 2 or all)
endif

# Where cargo builds, which CARGO_TARGET_DIR or build.target-dir may change. It may contain spaces. Our own output is always in target/.
CARGO_OUTPUT = $(shell cargo metadata --no-deps --format-version=1 | sed 's/.*"target_directory":"\([^"]*\)".*/\1/')

# RUSTFLAGS replaces the flags in .cargo/config.toml.
ifeq ($(shell uname -s) $(origin RUSTFLAGS),Darwin environment)
ifeq ($(filter strip=none,$(RUSTFLAGS)),)
export RUSTFLAGS += -C strip=none
endif
endif

# Download tools while cargo compiles.
ifeq ($(filter-out demo dev test test-all,$(MAKECMDGOALS)),)
MAKEFLAGS += --jobs=3
endif
# Cargo and CMake choose their own number of jobs.
unexport MAKEFLAGS MFLAGS

.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
.PHONY: help demo

DAILY := demo test lint dev generate docs-check help

help: ## Show this list
	@awk -v daily='$(DAILY)' -f make/help.awk $(MAKEFILE_LIST)

demo: dev $(VENV)/.demo ## Show a consumer group surviving rebalances and broker failures; with BROKERS=host:port TOPIC=name [GROUP=name], read from a real broker
	@$(BIN)/python demo $(if $(BROKERS),--brokers '$(BROKERS)') $(if $(TOPIC),--topic '$(TOPIC)') \
		$(if $(GROUP),--group '$(GROUP)') $(if $(filter 1,$(COMMIT)),--commit)

include make/tools.mk make/dev.mk make/test.mk make/lint.mk make/release.mk make/publish.mk make/deep.mk docs/docs.mk
