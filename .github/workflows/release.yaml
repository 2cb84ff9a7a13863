name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  check:
    uses: ./.github/workflows/ci.yaml
  thorough:
    uses: ./.github/workflows/thorough.yaml
  release:
    needs: [check, thorough]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: write
      # For signatures without a stored key.
      id-token: write
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: sudo --preserve-env env "PATH=$PATH" .ci/release "$GITHUB_REF_NAME"
      - run: sudo --preserve-env env "PATH=$PATH" .ci/publish "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
