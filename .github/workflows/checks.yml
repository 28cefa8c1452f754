name: Checks

on:
  push:
    branches: [main]
  pull_request:
  # The full run.
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: The seed of the full run, to repeat a failure. By default a new one.

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    outputs:
      tier: ${{ steps.plan.outputs.tier }}
      suites: ${{ steps.plan.outputs.suites }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The check for dense code compares with an earlier release.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - run: .ci/run checks
      # In one job, the full run would come close to GitHub's limit of six hours.
      - name: Give each other suite a job
        id: plan
        run: |
          echo "tier=$TIER" >>"$GITHUB_OUTPUT"
          echo "suites=$(.ci/run ${TIER:+"$TIER"} --list | jq -Rc 'split(" ") - ["checks"]')" >>"$GITHUB_OUTPUT"
        env:
          TIER: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '--full' || '' }}

  tests:
    needs: checks
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.checks.outputs.suites) }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ needs.checks.outputs.tier == '--full' && 360 || 60 }}
    # The suites need Debian's packages, and root with mounts and namespaces. An overlay cannot keep its files on
    # the container's own overlay, so /tmp is a volume. The tests' Kubernetes node needs cgroup v2 controllers, which a
    # private cgroup namespace cannot pass on.
    container:
      image: node:26-bookworm
      options: --privileged --cgroupns=host --init --shm-size=1g
      volumes:
        - /tmp
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
        with:
          # Compatibility tests build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - name: Prepare the container
        run: |
          chown -R root: .
          apt-get update
      - uses: ./.github/actions/toolchains
      - uses: actions/setup-go@v7
        if: matrix.suite == 'linters' || matrix.suite == 'journeys' || needs.checks.outputs.tier == '--full'
        with:
          go-version: "1.27"
          cache: false
      - uses: dtolnay/rust-toolchain@stable
        if: matrix.suite == 'counterparts:all'
      - name: Install the slow counterparts' build tools
        if: matrix.suite == 'counterparts:all'
        run: apt-get install -y --no-install-recommends libclang-dev
      - run: .ci/run ${TIER:+"$TIER"} "$SUITE"
        env:
          TIER: ${{ needs.checks.outputs.tier }}
          SUITE: ${{ matrix.suite }}
          # .ci/run prints the seed. Empty selects the fixed default.
          LASTMILE_TEST_SEED: ${{ needs.checks.outputs.tier == '--full' && (inputs.seed || github.run_number) || '' }}

  # newest-node.yml repeats this every day.
  audit:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # The bundled libraries are devDependencies.
      - run: npm audit --include=dev --audit-level=moderate
