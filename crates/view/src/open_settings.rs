//! Names the security settings that a new cluster has, and an upgraded one can lack.

use bascule_statemachine::codec::control::ClusterSettings;

/// Returns those that are off: the flag of `bascule cluster settings`, and what is possible without it.
pub fn of(settings: ClusterSettings) -> impl Iterator<Item = (&'static str, &'static str)> {
    let ClusterSettings {
        require_read_access,
        require_target_roles: _,
        require_log_groups,
        isolate_accounts,
        reserve_sources,
    } = settings;
    let all = [
        (require_read_access, "--require-read-access", "a user can route events without an Allow of their key"),
        (require_log_groups, "--require-log-groups", "events for a missing log group can reach the daemon's log"),
        (
            isolate_accounts,
            "--isolate-accounts",
            "every account can reach the private ranges that name no account, and claim any unused certificate identity",
        ),
        (reserve_sources, "--reserve-sources", "a caller can put events with a source such as `AWS.iam`"),
    ];
    all.into_iter().filter(|(is_on, ..)| !is_on).map(|(_, flag, gap)| (flag, gap))
}
