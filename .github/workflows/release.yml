# Publishes a release's packages and images. See "Publish a release" in CONTRIBUTING.md.
# Only `build` runs the repository's code and its dependencies, and it can write nothing.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions: {}

concurrency: release-${{ github.ref }}

defaults:
  run:
    shell: bash

jobs:
  build:
    strategy:
      matrix:
        include:
          - { arch: x64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    permissions:
      contents: read
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Compare the tag with package.json
        run: |
          expected="v$(jq -r .version package.json)"
          if [ "$GITHUB_REF_NAME" != "$expected" ]; then
            echo "::error::package.json expects the tag $expected: change the version, or move the tag"
            exit 1
          fi
      - uses: ./.github/actions/toolchains
      - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends rpm
      - name: Build the tarball, .deb, .rpm, client libraries, SBOM and provenance
        run: |
          # The client libraries are the same for every platform, so only one job builds them.
          options=()
          if [ "$ARCH" != x64 ]; then options=(--no-clients); fi
          npm run package -- "$RUNNER_TEMP/packages" "${options[@]}"
          mv "$RUNNER_TEMP/packages/provenance.json" "$RUNNER_TEMP/packages/provenance-linux-$ARCH.json"
      - name: Build the images
        run: |
          for target in broker agent test; do
            docker build --file deploy/container/Containerfile --target "$target" --tag "lastmile:$target-$ARCH" \
              --build-arg "LASTMILE_COMMIT=$(git rev-parse HEAD)" \
              --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
            docker save --output "$RUNNER_TEMP/$target-$ARCH.tar" "lastmile:$target-$ARCH"
          done
      - name: Run the .deb and each image
        timeout-minutes: 5
        run: |
          sudo dpkg --install "$RUNNER_TEMP"/packages/*.deb
          lastmile version
          docker run --rm "lastmile:broker-$ARCH" version
          docker run --rm "lastmile:agent-$ARCH" --version
          docker run --detach --name test --network none "lastmile:test-$ARCH"
          docker exec test lastmile-health --wait
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.arch }}
          path: ${{ runner.temp }}/packages
          if-no-files-found: error
      - uses: actions/upload-artifact@v7
        with:
          name: images-${{ matrix.arch }}
          path: ${{ runner.temp }}/*-${{ matrix.arch }}.tar
          if-no-files-found: error
          retention-days: 7

  images:
    needs: build
    strategy:
      matrix:
        target: [broker, agent, test]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      attestations: write
      id-token: write
      packages: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: images-*
          merge-multiple: true
      - name: Push one image for both architectures
        id: push
        env:
          TARGET: ${{ matrix.target }}
          TOKEN: ${{ github.token }}
        run: |
          name="ghcr.io/${GITHUB_REPOSITORY,,}/$TARGET"
          image="$name:${GITHUB_REF_NAME#v}"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          for arch in x64 arm64; do
            docker load --input "$TARGET-$arch.tar"
            docker tag "lastmile:$TARGET-$arch" "$image-$arch"
            docker push "$image-$arch"
          done
          docker buildx imagetools create --tag "$image" "$image-x64" "$image-arm64"
          digest="$(docker buildx imagetools inspect "$image" --format '{{json .Manifest}}' | jq -r .digest)"
          printf 'name=%s\ndigest=%s\n' "$name" "$digest" >>"$GITHUB_OUTPUT"
      - uses: actions/attest@v4
        with:
          subject-name: ${{ steps.push.outputs.name }}
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true
          create-storage-record: false

  packages:
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      attestations: write
      contents: write
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
          merge-multiple: true
          path: release
      - uses: actions/attest@v4
        with:
          subject-path: release/*
      - name: Create the release
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release create "$GITHUB_REF_NAME" release/* --verify-tag --title "Lastmile ${GITHUB_REF_NAME#v}" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
