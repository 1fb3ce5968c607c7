name: Set up
description: Selects Python, Node, Rust, CMake and, on Linux, GCC. Make installs the other tools.
inputs:
  python-version:
    description: The Python that make uses.
    default: "3.15"
  node-version:
    description: The Node that make uses.
    default: "26"
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v7
      with:
        python-version: ${{ inputs.python-version }}
    - uses: actions/setup-node@v7
      with:
        node-version: ${{ inputs.node-version }}
        package-manager-cache: false
    - run: rustup update stable --no-self-update && python -m pip install 'cmake>=4.4'
      shell: bash
    - if: runner.os == 'Linux'
      run: |
        sudo add-apt-repository --yes ppa:ubuntu-toolchain-r/test
        sudo apt-get install --yes g++-16
        printf '%s\n' CC=gcc-16 CXX=g++-16 >>"$GITHUB_ENV"
      shell: bash
