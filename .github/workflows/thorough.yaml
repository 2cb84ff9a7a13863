name: Thorough
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
concurrency: thorough-${{ github.ref }}
jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        step: [stories]
        part: [1/4, 2/4, 3/4, 4/4]
        include:
          - step: seeds
          - step: slow
          - step: valgrind
          - step: libraries
          - step: upgrades
          - step: driver
    runs-on: ubuntu-24.04
    timeout-minutes: 310
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
          # `upgrades` builds the previous release.
          fetch-depth: 0
      - uses: ./.github/actions/tools
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run ${{ matrix.step }}
        env:
          TANDEM_PART: ${{ matrix.part }}
          TANDEM_DRIVER_EVIDENCE: ${{ runner.temp }}/evidence
      - if: (failure() || cancelled()) && matrix.step == 'driver'
        run: sudo tar --create --gzip --file evidence.tar.gz --directory "$RUNNER_TEMP" evidence
      - if: (failure() || cancelled()) && matrix.step == 'driver'
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: evidence
          path: evidence.tar.gz
