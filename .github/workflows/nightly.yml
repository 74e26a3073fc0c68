name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  nightly:
    strategy:
      fail-fast: false
      matrix:
        command:
          - ./x test --long
          - ./x released-client
          - ./x advisories
          - ./x macos
          - ./x deployment
          - ./x release --out target/whole && ./x deployment --release target/whole -k 'test_release or test_image'
          - ./x bench limits
          - ./x bench archive
          - ./x bench backlog
          - ./x campaign crash
          - ./x campaign power-cut
          - ./x campaign failover
          - ./x campaign production
          - ./x campaign production --part faults --minutes 15
          - ./x campaign queue
          - ./x campaign rotation
          - ./x campaign simulation
          - ./x campaign fuzz
          - ./x campaign releases
          - ./x campaign arm64
    uses: ./.github/workflows/run.yml
    with:
      command: ${{ matrix.command }}
      minutes: 300
