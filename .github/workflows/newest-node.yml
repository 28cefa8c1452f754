# The packages and images bundle the Node of deploy/release/node.json, which a host's own updates do not replace.
name: Newest Node and advisories

on:
  schedule:
    - cron: "43 4 * * *"
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  smoke:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    # This tag has the newest Node 26, and a GCC for C23. The isolation tests need root.
    container:
      image: node:26-trixie
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: chown -R root:root .
      - run: bash deploy/bootstrap.sh -- node --version
      - run: bash deploy/bootstrap.sh -- vitest run --project "smoke:*" --project "acceptance:*"

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # `npm audit` does not know Node's own advisories.
      - run: curl --fail --silent --show-error https://nodejs.org/dist/index.json | node .ci/node-advisories.mjs
      # The bundled libraries are devDependencies.
      - run: npm audit --include=dev --audit-level=moderate
        if: ${{ !cancelled() }}
