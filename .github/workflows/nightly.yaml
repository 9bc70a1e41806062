name: Nightly
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  all-tests:
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: node:26-bookworm
      options: --privileged --init --cgroupns=host --volume /tmp --volume /dev:/dev
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests of upgrades run earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: tools/engines/with-packages.sh npm run test:all -- --shard ${{ matrix.shard }}/4
  whole-system:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: node:26-bookworm
      options: --privileged --init --cgroupns=host --volume /tmp --volume /dev:/dev
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      # The simulated drills are part of test:all.
      - run: npm run test:chaos -- --drills --keep-going --results results.jsonl
      # The first seed is random. A failed run prints the command that repeats it.
      - run: npm run test:chaos -- --minutes 40 --keep-going --shrink 0 --results results.jsonl
      - run: npm run test:chaos -- --simulated --minutes 60 --jobs 4 --keep-going --shrink 0 --results results.jsonl
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: results
          path: results.jsonl
