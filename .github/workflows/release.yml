# Builds a release from a version tag, and publishes it to each place that a repository variable names.
# CONTRIBUTING.md lists the variables and secrets. The jobs that compile get no secret.
name: release
on:
  push:
    tags: ["v[0-9]*"]
permissions:
  contents: read
jobs:
  version:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      version: ${{ steps.version.outputs.version }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - id: version
        run: |
          version=$(deploy/release/version)
          [ "$GITHUB_REF_NAME" = "v$version" ] || {
            echo "::error::the tag is $GITHUB_REF_NAME, but Cargo.toml has version $version"
            exit 1
          }
          echo "version=$version" >>"$GITHUB_OUTPUT"

  linux:
    needs: version
    uses: ./.github/workflows/run.yml
    with:
      command: ./x release --out target/linux && ./x deployment --release target/linux -k 'test_release or test_image'
      minutes: 360
      keep: target/linux

  macos:
    needs: version
    runs-on: macos-latest
    timeout-minutes: 90
    outputs:
      kept: ${{ steps.pack.outputs.key }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: |
          rustup target add aarch64-apple-darwin
          cargo build --profile dist --locked --target aarch64-apple-darwin -p bascule-cli
      - id: pack
        run: |
          name="bascule-cli-$VERSION-macos-arm64"
          mkdir "target/$name" target/macos
          cp target/aarch64-apple-darwin/dist/bascule LICENSE "target/$name"
          "target/$name/bascule" --version
          COPYFILE_DISABLE=1 tar -czf "target/macos/$name.tar.gz" -C target "$name"
          echo "key=kept-$(cd target/macos && shasum -a 256 -- * | shasum -a 256 | cut -c 1-64)" >>"$GITHUB_OUTPUT"
        env:
          VERSION: ${{ needs.version.outputs.version }}
      - uses: actions/cache/save@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: target/macos
          key: ${{ steps.pack.outputs.key }}

  github:
    needs: [version, linux, macos]
    if: vars.BASCULE_SIGNING_KEY_ID
    runs-on: ubuntu-latest
    timeout-minutes: 30
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/restore
        with:
          folder: target/linux
          key: ${{ needs.linux.outputs.kept }}
      - uses: ./.github/actions/restore
        with:
          folder: target/macos
          key: ${{ needs.macos.outputs.kept }}
      - name: Add the CLI for macOS, and sign the checksums
        run: |
          mv target/linux target/all
          mv target/macos/* target/all
          GNUPGHOME=$(mktemp -d)
          export GNUPGHOME
          trap 'gpgconf --kill gpg-agent; rm -rf "$GNUPGHOME"' EXIT
          printenv KEY | gpg --batch --import
          deploy/release/checksums target/all "$KEY_ID"
        env:
          KEY: ${{ secrets.BASCULE_SIGNING_KEY }}
          KEY_ID: ${{ vars.BASCULE_SIGNING_KEY_ID }}
      - run: gh release create "v$VERSION" --verify-tag --title "Bascule $VERSION" --notes "See CHANGELOG.md." target/all/*
        env:
          GH_TOKEN: ${{ github.token }}
          VERSION: ${{ needs.version.outputs.version }}

  # A job for each place, so that one that has failed can run again alone.
  registries:
    needs: [version, linux, macos, github]
    # This also runs if `github` was skipped.
    if: >-
      !failure() && !cancelled() &&
      (vars.BASCULE_IMAGE_REPOSITORY || vars.BASCULE_CHART_REPOSITORY || vars.BASCULE_PYPI_URL || vars.BASCULE_NPM_URL)
    strategy:
      fail-fast: false
      matrix:
        package: [image, chart, wheels, npm]
    runs-on: ubuntu-latest
    timeout-minutes: 30
    environment: release
    env:
      VERSION: ${{ needs.version.outputs.version }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/restore
        with:
          folder: target/linux
          key: ${{ needs.linux.outputs.kept }}
      - if: matrix.package == 'image' && vars.BASCULE_IMAGE_REPOSITORY
        run: |
          printenv PASSWORD | skopeo login --username "$LOGIN" --password-stdin "${REPOSITORY%%/*}"
          skopeo copy --all --preserve-digests "oci-archive:target/linux/bascule-$VERSION.oci.tar" "docker://$REPOSITORY:$VERSION"
        env:
          REPOSITORY: ${{ vars.BASCULE_IMAGE_REPOSITORY }}
          LOGIN: ${{ secrets.BASCULE_IMAGE_USER }}
          PASSWORD: ${{ secrets.BASCULE_IMAGE_PASSWORD }}
      - if: matrix.package == 'chart' && vars.BASCULE_CHART_REPOSITORY
        run: |
          printenv PASSWORD | helm registry login --username "$LOGIN" --password-stdin "${REPOSITORY%%/*}"
          helm push "target/linux/bascule-$VERSION.tgz" "oci://$REPOSITORY"
        env:
          REPOSITORY: ${{ vars.BASCULE_CHART_REPOSITORY }}
          LOGIN: ${{ secrets.BASCULE_CHART_USER }}
          PASSWORD: ${{ secrets.BASCULE_CHART_PASSWORD }}
      - if: matrix.package == 'wheels' && vars.BASCULE_PYPI_URL
        run: pipx run twine==7.0.0 upload --non-interactive target/linux/*.whl
        env:
          TWINE_REPOSITORY_URL: ${{ vars.BASCULE_PYPI_URL }}
          TWINE_USERNAME: __token__
          TWINE_PASSWORD: ${{ secrets.BASCULE_PYPI_TOKEN }}
      - if: matrix.package == 'npm' && vars.BASCULE_NPM_URL
        run: |
          registry="${URL%/}/"
          echo "${registry#*:}:_authToken=\${TOKEN}" >~/.npmrc
          npm publish --ignore-scripts --registry "$registry" "./target/linux/bascule-client-$VERSION.tgz"
        env:
          URL: ${{ vars.BASCULE_NPM_URL }}
          TOKEN: ${{ secrets.BASCULE_NPM_TOKEN }}
