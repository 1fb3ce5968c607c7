# Installs pinned tools on first use, and again when their list changes.

PIP := $(BIN)/python -m pip install --quiet --disable-pip-version-check --no-compile
# The tools are development dependencies, which npm omits with NODE_ENV=production. Their executables are optional ones.
NPM_FLAGS := --loglevel=error --no-audit --no-fund --include=dev --include=optional

# pip must install into the virtual environment, whatever the developer has configured.
override PIP_USER := 0
export PIP_USER
unexport PIP_PREFIX PIP_ROOT PIP_TARGET

# Recreate the environment if it is outdated or broken, or if PYTHON is set and names a different interpreter.
INTERPRETER = $(shell $(1) -c 'import sys; print(sys.base_prefix, sys.version)' 2>/dev/null)
KEEP_VENV := $(shell $(BIN)/python -c 'import pip, sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null && echo yes)
ifneq ($(origin PYTHON),file)
ifneq ($(call INTERPRETER,$(PYTHON)),$(call INTERPRETER,$(BIN)/python))
KEEP_VENV :=
endif
endif
ifeq ($(KEEP_VENV),)
.PHONY: $(VENV)/pyvenv.cfg
endif

# Everything that these goals compile or download waits for one check of all their prerequisites.
ifneq ($(filter demo dev test test-all,$(MAKECMDGOALS)),)
PREREQUISITES := rust node cmake c $(if $(filter test test-all,$(MAKECMDGOALS)),c++)
node_modules/.ready node/node_modules/.ready c: | prerequisites
endif

.PHONY: prerequisites
prerequisites:
	@PYTHON="$(PYTHON)" scripts/check_prerequisites.sh $(if $(KEEP_VENV),,python) $(PREREQUISITES)

$(VENV)/pyvenv.cfg: | prerequisites
	$(PYTHON) -m venv --clear $(VENV)

$(addprefix $(VENV)/.,build demo test libraries lint dist): $(VENV)/.%: python/requirements/%.txt $(VENV)/pyvenv.cfg
	$(PIP) -r $<
	@touch $@

# The lists share dependencies, so pip must install them one at a time.
$(VENV)/.demo $(VENV)/.dist: | $(VENV)/.build
$(VENV)/.test: | $(VENV)/.demo
$(VENV)/.libraries: | $(VENV)/.test
$(VENV)/.lint: | $(VENV)/.libraries

# The root manifest has only the build tools, which also suffice for the first tier of the tests. Its prepare script would start a release build.
node_modules/.ready: package-lock.json
	npm ci $(NPM_FLAGS) --ignore-scripts
	@touch $@

node/node_modules/.ready: node/package-lock.json
	cd node && npm ci $(NPM_FLAGS)
	@touch $@

NEEDS_ALL_TOOLS := $(filter 2 all,$(TEST_TIER))$(filter tools check-upgrade lint% docs%,$(MAKECMDGOALS))
# Once node/node_modules exists, Node prefers it to the root's, so it must stay current.
NODE_TOOLS := $(if $(NEEDS_ALL_TOOLS)$(wildcard node/node_modules/.ready),node/)node_modules/.ready
PYTHON_TEST_TOOLS := $(VENV)/.test $(if $(filter 2 all,$(TEST_TIER)),$(VENV)/.libraries)

##@ Tests

.PHONY: tools
tools: $(VENV)/.lint $(NODE_TOOLS) ## Install the Python and Node tools that the tests and linters need

PROMETHEUS := $(shell { command -v prometheus && command -v promtool; } >/dev/null || echo target/prometheus/.ready)

# Installing Debian's package would start a system service, so this only unpacks it. promtool may be a separate package.
target/prometheus/.ready:
	@command -v apt-get >/dev/null || { echo "Prometheus is missing: put prometheus and promtool on PATH"; exit 1; }
	mkdir -p $(@D) && cd $(@D) && for name in prometheus promtool; do \
		[ -x usr/bin/$$name ] || { apt-get download $$name && dpkg-deb -x $${name}_*.deb .; } || exit 1; \
	done
	@touch $@

CARGO_TOOLS := cargo-bundle-licenses@5.0.0 cargo-cyclonedx@0.5.10 cargo-deny@0.22.3 cargo-fuzz@0.13.2 cargo-hack@0.6.48 cargo-mutants@27.1.0

target/tools/bin/%:
	cargo install --locked --root target/tools $(filter $*@%,$(CARGO_TOOLS))
