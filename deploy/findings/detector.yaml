# Turns on the account's own findings, and holds the queue for all findings. See docs/security/findings.md.
# Replace the region and the account in all files of this folder, and `bascule apply` it without `--prune`.
Detectors:
- Name: default
  DenialThreshold: 20
  DenialWindowSeconds: 300
Queues:
- Name: findings
  MessageRetentionPeriod: 1209600
