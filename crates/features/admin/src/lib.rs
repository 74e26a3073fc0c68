//! Administers the cluster: nodes, upgrades, rotations, backups and revocations.
//!
//! In: validated requests of operators.
//! Out: the status of the cluster, changes to it, and backups.
//! Never: returning a join token's secret after its creation.

mod access;
mod handlers;
mod limits;

bascule_handlers::feature! {
    DescribeClusterSettings UpdateClusterSettings DescribeCluster CreateBackup
    CreateEmergencyBackup ListNodes CreateJoinToken ListJoinTokens DeleteJoinToken FinishUpgrade HoldUpgrade
    ResumeUpgrade RevokeCertificate ListRevokedCertificates StartRotation DescribeRotation RetireOldKeys
    ListIssuedCertificates CloseFirstUseWindow PostponeRetirement
    CreateConsoleLink DrainNode ResumeNode RemoveNode CanStopNode GrowCluster
}
