name: Make
description: Installs what the tests need on an Ubuntu runner, and makes one target as root.

inputs:
  target:
    description: A target of the Makefile.
    required: true

runs:
  using: composite
  steps:
    # For libtorrent; `p2pkit setup-libtorrent` finds it on the PATH.
    - uses: actions/setup-python@v5
      with:
        python-version: "3.13"
    - id: oldest
      uses: actions/setup-python@v5
      with:
        python-version: "3.14"
    - id: newest
      uses: actions/setup-python@v5
      with:
        python-version: "3.15"
    - uses: actions/setup-node@v4
      with:
        node-version: "26"
    # Also for the containers of `make docker-test`: they run without Docker's
    # AppArmor profile, so Ubuntu's restriction applies to them.
    - name: Allow user namespaces, which private networks need
      shell: bash
      run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
    # In a user namespace, root may not enter the runner's home folder of mode 0750.
    - name: Let private networks read the checkout
      shell: bash
      run: chmod o+rx "$HOME"
    # Ubuntu would start Alertmanager, etcd and others, on ports that the tests need.
    - name: Keep installed packages from starting their services
      shell: bash
      run: |
        printf '#!/bin/sh\nexit 101\n' | sudo tee /usr/sbin/policy-rc.d
        sudo chmod +x /usr/sbin/policy-rc.d
    # The runner's XDG folders stay set under sudo. Firefox refuses to run as root with them.
    - name: Make ${{ inputs.target }}
      shell: bash
      env:
        TARGET: ${{ inputs.target }}
        PYTHON: ${{ steps.newest.outputs.python-path }}
        P2PKIT_OLDEST_PYTHON: ${{ steps.oldest.outputs.python-path }}
      run: |
        sudo git config --system --add safe.directory "$PWD"
        sudo git config --system --add safe.directory "$PWD/.git"
        sudo --preserve-env=PYTHON,P2PKIT_OLDEST_PYTHON \
          env -u XDG_RUNTIME_DIR -u XDG_CONFIG_HOME PATH="$PATH" .ci/run "$TARGET"
