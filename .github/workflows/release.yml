# Publishes the archives of a tag as a release. The images are kept only as artifacts of the run.
name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        include:
          - { arch: x64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    defaults:
      run:
        # Named, so that a pipeline fails if any of its commands does.
        shell: bash
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 24
      - run: npm ci
      - name: Check that the tag names the version of the package
        run: test "v$(npm run -s kvorum -- --version)" = "$GITHUB_REF_NAME"
      - run: npm test -- --project system test/suites/system/node-archive.test.ts
      - run: npm run archive -- --out release
      - name: Build the image
        working-directory: release
        run: |
          version=${GITHUB_REF_NAME#v}
          # The manual's pattern for the archive, kvorum-*.tar.gz, must not match this name.
          file=image-kvorum-$version-${{ matrix.arch }}.tar.gz
          docker build --tag "kvorum:$version" ..
          docker run --rm "kvorum:$version" --version
          docker save "kvorum:$version" | gzip >"$file"
          sha256sum "$file" >"$file.sha256"
      - uses: actions/upload-artifact@v7
        with:
          name: kvorum-linux-${{ matrix.arch }}
          path: release
          if-no-files-found: error

  # A job of its own, so that no code of a dependency runs with the permission to write.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: kvorum-linux-*
          merge-multiple: true
      - name: Publish the archives and their checksums
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check kvorum-*.tar.gz.sha256
          files=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME
          gh release create "$GITHUB_REF_NAME" kvorum-*.tar.gz kvorum-*.tar.gz.sha256 \
            --verify-tag --title "kvorum ${GITHUB_REF_NAME#v}" \
            --notes "See the [changelog]($files/CHANGELOG.md), and how to [install]($files/docs/guides/install.md#on-a-server) or [upgrade]($files/docs/operations/upgrading.md)."
