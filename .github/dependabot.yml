# One pull request a month for each ecosystem.
version: 2
updates:
  - package-ecosystem: cargo
    directory: /
    schedule: { interval: monthly }
    groups: { rust: { patterns: ["*"] } }
  - package-ecosystem: pip
    directories: [/python/requirements, /docs/site, /bench]
    schedule: { interval: monthly }
    groups: { python: { patterns: ["*"] } }
  # The root manifest must have the same versions as the package's, so they share a group.
  - package-ecosystem: npm
    directories: [/, /node, /docs/site]
    schedule: { interval: monthly }
    groups: { node: { patterns: ["*"] } }
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/setup]
    schedule: { interval: monthly }
    groups: { actions: { patterns: ["*"] } }
