//! Checks that no other user can change what the node trusts, or read what is private.

use crate::doctor::finding::{Check, CheckResult, CheckStatus};
use crate::doctor::readings::{Observation, PathAccess, PathUse};

const CHECK: Check = Check::FileAccess;
const READ: u32 = 0o4;
const WRITE: u32 = 0o2;
/// In a folder with this bit, such as /tmp, only an entry's owner can replace it.
const STICKY: u32 = 0o1000;
/// The report names this many paths.
const NAMED_LIMIT_COUNT: usize = 8;

/// Passes only if every path was inspected.
pub fn evaluate(paths: &[Observation<PathAccess>]) -> CheckResult {
    let mut problems: Vec<CheckResult> = paths.iter().flatten().filter_map(problem).collect();
    problems.sort_by_key(|problem| std::cmp::Reverse(problem.status));
    let Some(status) = problems.first().map(|worst| worst.status) else {
        return match paths.iter().find_map(|path| path.as_ref().err()) {
            Some(why) => CheckResult::skipped(CHECK, why),
            None => CheckResult::ok(CHECK, format!("{} files and folders are closed to other users", paths.len())),
        };
    };
    let more = problems.len().saturating_sub(NAMED_LIMIT_COUNT);
    let (mut seen, advice): (Vec<_>, Vec<_>) =
        problems.into_iter().take(NAMED_LIMIT_COUNT).map(|it| (it.seen, it.advice)).unzip();
    seen.extend((more > 0).then(|| format!("and {more} more")));
    CheckResult { check: CHECK, status, seen: seen.join("; "), advice: advice.join("; ") }
}

/// Only what all users can change is a failure, because the operator may trust a group or an agent's user.
fn problem(access: &PathAccess) -> Option<CheckResult> {
    let (path, mode) = (access.path.display(), access.mode);
    let is_guarded = access.is_read_only || (access.used == PathUse::Passed && access.is_folder && mode & STICKY != 0);
    let read = if access.used == PathUse::Private { READ } else { 0 };
    let forbidden = read | if is_guarded { 0 } else { WRITE };
    let describe = |rights: u32| if rights & forbidden & WRITE != 0 { ("change", "w") } else { ("read", "r") };
    let result = |status, seen, advice| Some(CheckResult { check: CHECK, status, seen, advice });
    if mode & forbidden != 0 {
        let (verb, letter) = describe(mode);
        let seen = format!("all users can {verb} `{path}`, which has mode {mode:04o}");
        if access.is_pod_volume {
            // Many storage drivers choose this mode, and the pod cannot change it.
            return result(CheckStatus::Warn, seen, format!("make sure that only Bascule's containers mount {path}"));
        }
        let status = if mode & forbidden & WRITE != 0 { CheckStatus::Fail } else { CheckStatus::Warn };
        return result(status, seen, format!("chmod o-{letter} {path}"));
    }
    if let Some((who, rights)) = access.shared_with.iter().find(|(_, rights)| rights & forbidden != 0) {
        let (verb, letter) = describe(*rights);
        return result(CheckStatus::Warn, format!("{who} can {verb} `{path}`"), format!("chmod g-{letter} {path}"));
    }
    let owner = access.other_owner?;
    let seen = format!("user {owner} owns `{path}`, and so can change it");
    result(CheckStatus::Warn, seen, format!("give {path} to root or to the daemon's user"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use CheckStatus::{Fail, Skipped, Warn};
    use PathUse::{Passed, Private, Trusted};

    fn folder(used: PathUse, mode: u32) -> PathAccess {
        let (path, shared_with) = ("/a".into(), Vec::new());
        PathAccess {
            path,
            used,
            mode,
            is_folder: true,
            is_read_only: false,
            is_pod_volume: false,
            other_owner: None,
            shared_with,
        }
    }

    #[test]
    fn what_others_may_do_depends_on_the_use_of_a_path() {
        let shared = |used, rights| PathAccess { shared_with: vec![("user 7".into(), rights)], ..folder(used, 0o770) };
        for (access, status, seen) in [
            (folder(Trusted, 0o755), CheckStatus::Ok, "closed"),
            (folder(Passed, 0o1777), CheckStatus::Ok, "closed"),
            (PathAccess { is_read_only: true, ..folder(Trusted, 0o777) }, CheckStatus::Ok, "closed"),
            (shared(Trusted, READ), CheckStatus::Ok, "closed"),
            (folder(Passed, 0o777), Fail, "all users can change"),
            (PathAccess { is_pod_volume: true, ..folder(Passed, 0o2777) }, Warn, "all users can change"),
            (folder(Trusted, 0o1777), Fail, "all users can change"),
            (folder(Private, 0o755), Warn, "all users can read"),
            (PathAccess { is_read_only: true, ..folder(Private, 0o777) }, Warn, "all users can read"),
            (shared(Private, READ), Warn, "user 7 can read"),
            (shared(Passed, READ | WRITE), Warn, "user 7 can change"),
            (PathAccess { other_owner: Some(7), ..folder(Passed, 0o755) }, Warn, "user 7 owns"),
        ] {
            let found = evaluate(&[Ok(access.clone())]);
            assert!(found.status == status && found.seen.contains(seen), "{access:?}: {found:?}");
        }
    }

    #[test]
    fn the_worst_comes_first_and_an_unknown_path_is_not_ok() {
        assert_eq!(evaluate(&[Ok(folder(Trusted, 0o700)), Err("denied".to_owned())]).status, Skipped);
        let mut paths = vec![Ok(folder(Private, 0o755)); NAMED_LIMIT_COUNT];
        paths.push(Ok(folder(Trusted, 0o777)));
        let found = evaluate(&paths);
        assert!(found.status == Fail && found.seen.starts_with("all users can change"), "{found:?}");
        assert!(found.seen.ends_with("and 1 more"), "{found:?}");
    }
}
