name: Set up
description: Selects Python and Node. The runners have Rust, CMake and a C++ compiler, and make installs the other tools.
inputs:
  python-version:
    description: The Python that make uses.
    default: "3.11"
  # Trusted publishing needs npm 11.5.1 or later, which comes with Node 24.
  node-version:
    description: The Node that make uses.
    default: "24"
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v6
      with:
        python-version: ${{ inputs.python-version }}
    - uses: actions/setup-node@v6
      with:
        node-version: ${{ inputs.node-version }}
        package-manager-cache: false
