name: restore
description: Restores a folder that an earlier job has kept in the cache, and checks its files against the checksum in the key.
inputs:
  folder: { description: The path under which it was saved., required: true }
  key: { description: The earlier job's output `kept`., required: true }
runs:
  using: composite
  steps:
    - uses: actions/cache/restore@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
      with:
        path: ${{ inputs.folder }}
        key: ${{ inputs.key }}
        fail-on-cache-miss: true
    - shell: bash
      run: |
        [ "kept-$(cd "$FOLDER" && sha256sum -- * | sha256sum | cut -c 1-64)" = "$KEY" ] || {
          echo "::error::the files in $FOLDER are not those that this run has built"
          exit 1
        }
      env:
        FOLDER: ${{ inputs.folder }}
        KEY: ${{ inputs.key }}
        LC_ALL: C
