name: Prepare
description: Installs micromamba, the compilers and the Debian packages that every job needs
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get update -q
        DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends python3-venv iproute2
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - shell: bash
      run: |
        micromamba create --yes --quiet --prefix /opt/languages --channel conda-forge \
          gcc=16 go-nocgo=1.27 maven=3.10 openjdk=25 "python=$(cat .python-version)"
        echo /opt/languages/bin >>"$GITHUB_PATH"
