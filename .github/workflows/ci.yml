name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: oldest
        uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - id: newest
        uses: actions/setup-python@v5
        with:
          python-version: "3.15"
      # Also for the containers of `make docker-test`: they run without Docker's
      # AppArmor profile, so Ubuntu's restriction applies to them.
      - name: Allow user namespaces, which private networks need
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - name: Run make test and make test-all, and build the site
        env:
          PYTHON: ${{ steps.oldest.outputs.python-path }}
          P2PKIT_NEWEST_PYTHON: ${{ steps.newest.outputs.python-path }}
        run: |
          sudo git config --system --add safe.directory "$PWD"
          sudo --preserve-env=PYTHON,P2PKIT_NEWEST_PYTHON .ci/run
      - uses: actions/upload-pages-artifact@v3
        with:
          path: site

  # Installs as docs/install.md tells a student to, and runs what `make windows-test` runs.
  laptop:
    strategy:
      fail-fast: false
      matrix:
        system: [windows-latest, macos-latest]
        python: ["3.11", "3.13"]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 40
    defaults:
      run:
        shell: bash
    env:
      PYTHON: ${{ startsWith(matrix.system, 'windows') && '.venv/Scripts/python' || '.venv/bin/python' }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version: ${{ matrix.python }}
      - name: Install
        run: |
          python -m venv .venv
          "$PYTHON" -m pip install -c constraints.txt -e ".[student]"
          "$PYTHON" -m pip install -c constraints.txt pytest-timeout
      - name: Run the short list
        run: |
          "$PYTHON" -m pytest @tests/package/short_list.txt

  publish:
    if: github.event_name == 'push'
    needs: test
    runs-on: ubuntu-24.04
    concurrency: pages
    permissions:
      id-token: write
      pages: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v4
