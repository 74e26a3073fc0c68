//! Snapshot cases for the cluster and node commands.

/// For each command, a successful invocation and its most likely mistake.
pub const LINES: &[(&str, &str)] = &[
    ("cluster status", "cluster status 1"),
    ("cluster members", "cluster member"),
    ("cluster settings", "cluster settings --require-target-roles yes"),
    ("cluster token create --zone b", "cluster token create --zone again"),
    ("cluster token list", "cluster token list t"),
    ("cluster token revoke t", "cluster token revoke gone"),
    ("cluster drain 2", "cluster drain 1"),
    ("cluster resume 2", "cluster resume"),
    ("cluster restart", "cluster restart --nodes 9"),
    ("cluster grow --groups 1", "cluster grow --groups 300"),
    ("cluster upgrade status", "cluster upgrade"),
    ("cluster upgrade finish", "cluster upgrade finish --request-id early"),
    ("cluster upgrade check", "cluster upgrade check 1"),
    ("cluster upgrade hold", "cluster upgrade hold 1"),
    ("cluster upgrade resume", "cluster upgrade resume 1"),
    ("cluster remove 2", "cluster remove 1 --yes"),
    ("cluster replace 4 --yes", "cluster replace 3"),
    ("cluster rotation start ca root-key --wait 0", "cluster rotation start"),
    ("cluster rotation status", "cluster rotation status --wait soon"),
    ("cluster rotation retire --force", "cluster rotation retire --yes"),
    ("node can-stop 2", "node can-stop 1"),
    ("certificate revoke 4a:01 --reason lost", "certificate revoke client"),
    ("certificate revoke 4a01 --validate-only", "certificate revoke nowhere/client.pem"),
    ("certificate list", "certificate list 4a01"),
];
