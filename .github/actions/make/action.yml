name: Make
description: Installs what the tests need on an Ubuntu runner, and makes one target as root.

inputs:
  target:
    description: A target of the Makefile.
    required: true

runs:
  using: composite
  steps:
    - id: newest
      if: inputs.target == 'wheel-test'
      uses: actions/setup-python@v5
      with:
        python-version: "3.15"
    - id: oldest
      uses: actions/setup-python@v5
      with:
        python-version: "3.11"
    # Also for the containers of `make docker-test`: they run without Docker's
    # AppArmor profile, so Ubuntu's restriction applies to them.
    - name: Allow user namespaces, which private networks need
      shell: bash
      run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
    # In a user namespace, root may not enter the runner's home folder of mode 0750.
    - name: Let private networks read the checkout
      shell: bash
      run: chmod o+rx "$HOME"
    - name: Make ${{ inputs.target }}
      shell: bash
      env:
        TARGET: ${{ inputs.target }}
        PYTHON: ${{ steps.oldest.outputs.python-path }}
        P2PKIT_NEWEST_PYTHON: ${{ steps.newest.outputs.python-path }}
      run: |
        sudo git config --system --add safe.directory "$PWD"
        sudo git config --system --add safe.directory "$PWD/.git"
        sudo --preserve-env=PYTHON,P2PKIT_NEWEST_PYTHON .ci/run "$TARGET"
