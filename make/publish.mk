# Changes the version, and publishes what `make dist` has built.
# The release workflow calls the publishing targets, and PyPI and npm trust its identity instead of a token.

.PHONY: set-version check-tag publish-pypi publish-npm publish-github

VERSION = $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)

##@ Releasing

set-version: ## Change the version of every package; VERSION=1.2.3
	@$(PYTHON) scripts/set_version.py '$(if $(filter command line,$(origin VERSION)),$(VERSION))'

check-tag:
	@$(PYTHON) scripts/check_tag.py '$(TAG)'

publish-pypi: $(VENV)/pyvenv.cfg
	$(PIP) twine==7.0.0
	$(BIN)/twine upload --non-interactive target/dist/*.whl target/dist/cursus_consumer-$(VERSION).tar.gz

publish-npm:
	scripts/publish_npm.sh target/dist/npm $(VERSION)

publish-github:
	gh release create v$(VERSION) --verify-tag --notes 'See CHANGELOG.md.' target/dist/cursus* target/dist/SHA256SUMS
