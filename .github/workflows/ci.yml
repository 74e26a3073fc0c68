name: ci
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
jobs:
  ci:
    uses: ./.github/workflows/run.yml
    with:
      command: .ci/run
      minutes: 90
      save-cache: ${{ github.event_name == 'push' }}
