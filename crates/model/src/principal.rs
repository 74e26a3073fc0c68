//! Validates the paths and descriptions of roles and users, and role session durations.

use crate::fault::Fault;
use crate::limits::{PATH_LIMIT_CHARS, PRINCIPAL_DESCRIPTION_LIMIT_CHARS, SESSION_LIMIT_SECONDS, SESSION_MIN_SECONDS};

/// The default path.
pub const NO_PATH: &str = "/";

/// Validates a path: `/`, or visible ASCII that starts and ends with `/`, at most 512 characters (`API_CreateRole`).
/// The path is part of the ARN, but names must be unique across all paths.
///
/// # Errors
/// Fails with [`Fault::Invalid`] if validation fails.
pub fn check_path(path: &str) -> Result<(), Fault> {
    if path.len() > PATH_LIMIT_CHARS {
        return Err(Fault::invalid("Path", format!("it must have at most {PATH_LIMIT_CHARS} characters"), path));
    }
    let visible = path.bytes().all(|byte| (0x21..0x7f).contains(&byte));
    // Reject characters with a special meaning in policies, where they could make the path match others.
    let plain = !path.contains(['*', '?', '$', ':']) && !path.contains("//");
    if !path.starts_with('/') || !path.ends_with('/') || !visible || !plain {
        let reason =
            "it must begin and end with `/`, use only visible ASCII, and not contain `//`, `*`, `?`, `$` or `:`";
        return Err(Fault::invalid("Path", reason, path));
    }
    Ok(())
}

/// Checks a description: at most 1,000 characters.
///
/// # Errors
/// Fails with [`Fault::Invalid`] if validation fails.
pub fn check_description(text: &str) -> Result<(), Fault> {
    Fault::check_max_chars("Description", text, PRINCIPAL_DESCRIPTION_LIMIT_CHARS)
}

/// Checks how long a role's sessions may last: 3,600 to 43,200 s.
///
/// # Errors
/// Fails with [`Fault::Invalid`] if validation fails.
pub fn check_session(seconds: u32) -> Result<(), Fault> {
    if !(SESSION_MIN_SECONDS..=SESSION_LIMIT_SECONDS).contains(&seconds) {
        let reason = format!("it must be {SESSION_MIN_SECONDS} to {SESSION_LIMIT_SECONDS}");
        return Err(Fault::invalid("MaxSessionDuration", reason, &seconds.to_string()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_and_duration_limits_are_enforced() {
        let of = |length: usize| format!("/{}/", "a".repeat(length - 2));
        for (path, good) in [
            (NO_PATH, true),
            ("/a/", true),
            ("/a/b.c-d_e!/", true),
            (of(512).as_str(), true),
            (of(513).as_str(), false),
            ("", false),
            ("/a", false),
            ("a/", false),
            ("//", false),
            ("/a//b/", false),
            ("/*/", false),
            ("/a b/", false),
            ("/ä/", false),
            ("/a:b/", false),
        ] {
            assert_eq!(check_path(path).is_ok(), good, "{path}");
        }
        for (seconds, good) in [(3_599, false), (3_600, true), (43_200, true), (43_201, false)] {
            assert_eq!(check_session(seconds).is_ok(), good, "{seconds}");
        }
        assert!(check_description(&"ä".repeat(1_000)).is_ok() && check_description(&"ä".repeat(1_001)).is_err());
    }
}
