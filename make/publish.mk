# Publishes what `make dist` has built. The release workflow calls these targets, and PyPI and npm trust its identity instead of a token.

.PHONY: check-tag publish-pypi publish-npm publish-github

VERSION = $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)

check-tag:
	@[ '$(TAG)' = 'v$(VERSION)' ] || { echo "The tag is '$(TAG)', but the version is $(VERSION): tag v$(VERSION), or change the version"; exit 1; }
	@grep -qxF '## $(VERSION)' CHANGELOG.md || { echo "CHANGELOG.md has no section for $(VERSION): add one"; exit 1; }

publish-pypi: $(VENV)/pyvenv.cfg
	$(PIP) twine==7.0.0
	$(BIN)/twine upload --non-interactive target/dist/*.whl target/dist/cursus_consumer-$(VERSION).tar.gz

# The tarball with every platform's addon.
publish-npm:
	npm publish ./target/dist/cursus-consumer-$(VERSION).tgz

publish-github:
	gh release create v$(VERSION) --verify-tag --notes 'See CHANGELOG.md.' target/dist/*
