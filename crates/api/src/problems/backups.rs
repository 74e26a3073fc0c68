//! Words the state of scheduled backups.

use bascule_model::size;

use crate::admin::v1::{BackupDamage, DescribeClusterResponse, ScheduledBackups};

/// Says what is wrong with them, if anything.
pub(super) fn problem(response: &DescribeClusterResponse) -> Option<String> {
    let it = response.backups.as_ref()?;
    let what = match (it.failure.as_str(), it.overdue) {
        ("", false) => return None,
        ("", true) => "scheduled backups are overdue: check that all nodes have the same `[backup]`".to_owned(),
        (failure, _) => format!("the last scheduled backup failed: {failure}"),
    };
    Some(format!("{what} (docs/troubleshooting.md#backups-fail)"))
}

/// Reports damage at their location.
pub(super) fn damage(response: &DescribeClusterResponse) -> Option<String> {
    let BackupDamage { found_time, parts, spoiled_backups, newest_spoiled } =
        response.backups.as_ref()?.damage.as_ref()?;
    let found = found_time.as_ref().and_then(crate::time::millis).map(|time| {
        format!(" At {}, a backup found {parts} of its stored parts damaged or missing.", time.rfc3339_seconds())
    });
    let effect = match spoiled_backups {
        0 => "They were stored again, or no kept backup needs them".to_owned(),
        count => format!("{count} of the kept backups cannot be restored whole; the newest is `{newest_spoiled}`"),
    };
    Some(format!(
        "the location of the backups has damaged data.{} {effect}. Check that storage (docs/troubleshooting.md#backups-are-damaged)",
        found.unwrap_or_default()
    ))
}

/// Warns of keys without which a backup cannot be read. It is not among the problems, because it does not end.
#[must_use]
pub fn local_keys(response: &DescribeClusterResponse) -> Option<String> {
    let count = response.local_key_count;
    (count > 0).then(|| {
        format!(
            "warning: no backup holds the local customer-managed keys, of which this cluster has {count}. Without them, \
             their data cannot be restored: keep a current copy of `keys.folder` (docs/operate/backup.md#what-else-to-keep)"
        )
    })
}

/// Describes the last verified backup, and one that is running.
#[must_use]
pub fn summary(response: &DescribeClusterResponse) -> Option<String> {
    let it = response.backups.as_ref()?;
    let running = it.progress_bytes.map(|bytes| format!("; a running one has saved {}", size::format(bytes)));
    let locked = it
        .refusal
        .as_ref()
        .map(|why| format!("; {} old objects stay until the location lets them be deleted: {why}", it.locked_objects));
    Some(format!("backups: {}{}{}", last_verified(it), running.unwrap_or_default(), locked.unwrap_or_default()))
}

fn last_verified(it: &ScheduledBackups) -> String {
    if it.last_verified.is_empty() {
        return format!("none has been verified in `{}`", it.location);
    }
    let age = match it.age_seconds {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    };
    let (size, sent) = (size::format(it.size_bytes), size::format(it.sent_bytes));
    format!("the last verified one is {age} old: `{}`, {size}, for which {sent} were sent", it.last_verified)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_is_a_problem_but_locks_and_local_keys_are_not() {
        let status =
            |backups| DescribeClusterResponse { backups: Some(backups), local_key_count: 2, ..Default::default() };
        for (spoiled_backups, expected) in [(0, "stored again"), (3, "3 of the kept backups cannot be restored")] {
            let damage = Some(BackupDamage { spoiled_backups, ..Default::default() });
            let found = crate::problems::find(&status(ScheduledBackups { damage, ..Default::default() }));
            assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
        }
        let locked = status(ScheduledBackups { locked_objects: 5, refusal: Some("403".into()), ..Default::default() });
        assert!(crate::problems::find(&locked).is_empty() && summary(&locked).unwrap().contains("5 old objects"));
        assert!(local_keys(&locked).unwrap().contains("has 2"));
        assert_eq!(local_keys(&DescribeClusterResponse::default()), None);
    }

    #[test]
    fn a_failure_or_a_missing_backup_is_a_problem() {
        let good = ScheduledBackups { last_verified: "/b/1".to_owned(), age_seconds: 7_300, ..Default::default() };
        for (backups, problem_starts, summary_has) in [
            (good.clone(), None, "is 2 h old: `/b/1`"),
            (ScheduledBackups { progress_bytes: Some(1 << 20), ..good.clone() }, None, "has saved 1.0 MiB"),
            (
                ScheduledBackups { overdue: true, ..Default::default() },
                Some("scheduled backups are overdue"),
                "none has",
            ),
            (ScheduledBackups { failure: "a".to_owned(), ..good }, Some("the last scheduled backup failed: a"), "2 h"),
        ] {
            let response = DescribeClusterResponse { backups: Some(backups), ..Default::default() };
            let found = problem(&response);
            assert_eq!(found.is_some(), problem_starts.is_some(), "{found:?}");
            assert!(found.unwrap_or_default().starts_with(problem_starts.unwrap_or_default()));
            assert!(summary(&response).unwrap().contains(summary_has), "{summary_has}");
        }
        assert_eq!(summary(&DescribeClusterResponse::default()), None);
    }
}
