# The Helm chart's name and versions. deploy/release/version requires both versions to be that of the programs.
apiVersion: v2
name: bascule
description: A self-hosted event backbone, as one node or as three or more in three zones
type: application
version: 0.5.0
appVersion: 0.5.0
# For `minDomains` and the label with a pod's index.
kubeVersion: ">=1.30.0-0"
