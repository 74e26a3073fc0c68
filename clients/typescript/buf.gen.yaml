# Generates the messages and service descriptors of the public API. The other packages are spoken only between nodes.
version: v2
clean: true
inputs:
  - directory: ../../proto
    paths:
      - ../../proto/bascule/v1
      - ../../proto/bascule/admin
      - ../../proto/bascule/iam
plugins:
  - local: protoc-gen-es
    out: src/generated
    opt: [target=ts, import_extension=js]
