//! Words the state of scheduled backups.

use bascule_model::size;

use crate::admin::v1::{DescribeClusterResponse, ScheduledBackups};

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

/// Describes the last verified backup, and one that is running.
#[must_use]
pub fn summary(response: &DescribeClusterResponse) -> Option<String> {
    let it = response.backups.as_ref()?;
    let running = it.progress_bytes.map(|bytes| format!("; a running one has saved {}", size::format(bytes)));
    Some(format!("backups: {}{}", last_verified(it), running.unwrap_or_default()))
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
