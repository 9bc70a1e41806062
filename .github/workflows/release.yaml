# Builds, tests and publishes the release of a tag. docs/releasing.md says which settings it needs.
name: Release
on:
  push:
    tags: ["v*"]
  # A run by hand builds and tests, but publishes nothing.
  workflow_dispatch:
permissions:
  contents: read
jobs:
  checks:
    uses: ./.github/workflows/checks.yaml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The build needs Debian 12, and starts a Docker daemon of its own.
    container:
      image: node:26-bookworm
      options: --privileged --init --cgroupns=host --volume /tmp
    outputs:
      artifact: ${{ steps.upload.outputs.artifact-id }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The checks compare all other files that name the version with package.json.
      - name: Compare the tag with the version
        if: github.event_name == 'push'
        run: |
          version=$(node -p 'require("./package.json").version')
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "The tag must be v$version, as in package.json."; exit 1; }
          grep -q "^## $version\b" CHANGELOG.md || { echo "CHANGELOG.md has no section for $version."; exit 1; }
      - uses: ./.github/actions/prepare
      - name: Audit the dependencies of the server and of the console
        run: |
          npm audit --omit=dev
          npm audit --workspace console --audit-level=high
      - run: npm run release
      # Tests install unpinned programs of others, and any job can replace an upload of the same name. So the upload
      # comes before the tests, and the other jobs take it by its id.
      - id: upload
        uses: actions/upload-artifact@v4
        with:
          name: release
          path: dist
          if-no-files-found: error
      - run: npm run test:release

  # Each destination has a job of its own, so that one that fails can be repeated alone.
  github:
    if: github.event_name == 'push'
    needs: [checks, build]
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          artifact-ids: ${{ needs.build.outputs.artifact }}
          path: dist
      - env:
          GH_TOKEN: ${{ github.token }}
        run: |
          version=${GITHUB_REF_NAME#v}
          awk -v version="$version" '/^## / { inside = $2 == version; next } inside' CHANGELOG.md > notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Copyset $version" --notes-file notes.md dist/*

  npm:
    if: vars.PUBLISH_NPM == 'true'
    needs: [build, github]
    runs-on: ubuntu-24.04
    environment: release
    steps:
      - uses: actions/download-artifact@v5
        with:
          artifact-ids: ${{ needs.build.outputs.artifact }}
      - env:
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
        run: |
          registry=$(npm config get registry)
          npm config set "${registry#https:}:_authToken" "$NPM_TOKEN"
          npm publish "./copyset-${GITHUB_REF_NAME#v}.tgz"

  pypi:
    if: vars.PUBLISH_PYPI == 'true'
    needs: [build, github]
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          artifact-ids: ${{ needs.build.outputs.artifact }}
      - run: mkdir dist && mv ./*.whl "copyset-${GITHUB_REF_NAME#v}.tar.gz" dist
      - uses: pypa/gh-action-pypi-publish@release/v1

  registry:
    if: vars.REGISTRY != ''
    needs: [build, github]
    runs-on: ubuntu-24.04
    environment: release
    steps:
      - uses: actions/download-artifact@v5
        with:
          artifact-ids: ${{ needs.build.outputs.artifact }}
      - env:
          REGISTRY: ${{ vars.REGISTRY }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          version=${GITHUB_REF_NAME#v}
          for program in docker "helm registry"; do
            $program login "${REGISTRY%%/*}" --username "$REGISTRY_USER" --password-stdin <<< "$REGISTRY_PASSWORD"
          done
          docker load --input "copyset-image-$version-amd64.tar.gz"
          docker tag "copyset:$version" "$REGISTRY/copyset:$version"
          docker push "$REGISTRY/copyset:$version"
          helm push "copyset-chart-$version.tgz" "oci://$REGISTRY/charts"
