# The documentation site. Included by the top-level Makefile.

DOCS_VENV := target/docs-venv
DOCS_NODE := docs/site/node_modules
SITE := target/site

.PHONY: reference docs docs-check docs-pages docs-python docs-node docs-c docs-rust

##@ Documentation

docs: docs-c docs-python docs-node docs-rust ## Build the manual and the API references in target/site; needs Doxygen
	@echo "To browse it: $(PYTHON) -m http.server --bind 127.0.0.1 --directory $(SITE)"

# Do not pass --quiet: it suppresses the warnings that fail a strict build.
docs-check: $(DOCS_VENV)/.ready ## Check the manual's internal links, anchors, shell blocks and API names
	$(DOCS_VENV)/bin/mkdocs build --site-dir target/docs-check

# MkDocs empties the site directory, so the API references are written after it.
docs-pages: $(DOCS_VENV)/.ready $(DOCS_NODE)/.ready
	$(DOCS_VENV)/bin/mkdocs build
	cp $(DOCS_NODE)/@mermaid-js/tiny/dist/mermaid.tiny.js $(SITE)/assets/mermaid.js
	mkdir -p $(SITE)/api

reference: dev-python $(VENV)/.lint ## Build the Python API reference in target/reference
	@$(BIN)/python -W ignore scripts/reference.py target/reference && echo target/reference/index.html

docs-python: docs-pages reference
	cp -R target/reference $(SITE)/api/python

docs-node: docs-pages dev-node
	$(DOCS_NODE)/.bin/typedoc --tsconfig node/src/tsconfig.json --name cursus-consumer --readme none --disableSources \
		--excludeExternals --out $(SITE)/api/node $(patsubst %,node/src/%.ts,index testing prometheus opentelemetry)

docs-c: docs-pages
	doxygen docs/site/Doxyfile

docs-rust: docs-pages
	cargo doc --no-deps --locked -p cursus-consumer -p cursus-embedded --features monitoring,signals
	cp -R '$(CARGO_OUTPUT)/doc' $(SITE)/api/rust

$(DOCS_VENV)/.ready: docs/site/requirements.txt
	$(PYTHON) -m venv --clear $(DOCS_VENV)
	$(DOCS_VENV)/bin/pip install --no-compile --quiet --disable-pip-version-check -r $<
	@touch $@

$(DOCS_NODE)/.ready: docs/site/package-lock.json
	cd docs/site && npm ci $(NPM_FLAGS)
	@touch $@
