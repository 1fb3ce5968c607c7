# Built by `make docs`. Pages keep their repository paths, so the same links work here and in a repository browser.
site_name: cursus-consumer
docs_dir: docs/site/content
site_dir: target/site
use_directory_urls: false
strict: true
hooks: [docs/site/hooks.py]

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false # Web fonts would need a network.
  # toc.integrate gives the width of the right sidebar to code and tables.
  features: [content.code.copy, content.tabs.link, navigation.footer, search.highlight, toc.integrate]

# The theme loads Mermaid from a CDN unless the page already has it.
extra_javascript: [assets/mermaid.js]
extra_css: [site.css]

markdown_extensions:
  - toc: { permalink: true }
  - pymdownx.tabbed: { alternate_style: true }
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
          format: !!python/name:pymdownx.superfences.fence_code_format

nav:
  - Overview: README.md
  - docs/README.md
  - docs/getting-started.md
  - docs/concepts.md
  - Installation:
      - Python: python/README.md
      - Node: node/README.md
      - C and C++: c/README.md
  - Developing:
      - docs/consuming.md
      - docs/handlers.md
      - docs/failures.md
      - docs/dead-letters.md
      - docs/shutdown.md
      - docs/offsets.md
      - docs/groups.md
      - docs/pipelines.md
      - docs/sinks.md
      - Transactions: docs/transactions.md
      - docs/processes.md
      - docs/recipes.md
      - docs/poll-programs.md
      - docs/testing.md
      - docs/languages.md
  - Production:
      - docs/operations.md
      - docs/monitoring.md
      - docs/incidents.md
      - docs/security.md
      - docs/command-line.md
  - Choosing this client:
      - docs/compatibility.md
      - docs/wire-v1.md
      - docs/performance.md
      - docs/migrating.md
  - Reference:
      - docs/api-overview.md
      - api.md
      - Settings: docs/settings.md
      - Run options: docs/run-options.md
      - Errors: docs/errors.md
      - Statistics and metrics: docs/statistics.md
  - Project:
      - CHANGELOG.md
      - SECURITY.md
      - CONTRIBUTING.md
      - docs/internals/architecture.md
      - Specification: docs/internals/specification.md
      - The folders' READMEs:
          - core/wire/README.md
          - core/assignment/README.md
          - core/embedded/README.md
          - core/command/README.md
          - bindings/README.md
          - tests/README.md
          - tests/cases/README.md
          - tests/golden/README.md
          - tests/real-broker/README.md
          - bench/README.md
