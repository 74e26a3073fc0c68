//! The reference of error reasons and causes.

use std::fs;

use anyhow::Context as _;
use bascule_api::reasons::{Again, Reason};
use bascule_tests::Outcome;

use super::markdown::{self, cell};
use crate::manual::pages::root;

const INTRODUCTION: &str = "# Errors\n\nEach error has one of these reasons. Programs should act on the reason, because \
    the message can change. [Using the API](api.md) says how to read the reason and how to retry.\n";
const KINDS: [(Again, &str, &str); 3] = [
    (Again::Later, "Safe to retry", "Nothing was done. Retry with backoff, preferably on another node."),
    (Again::Unknown, "Outcome unknown", "The call may have taken effect. Retry only if a repeat does no harm."),
    (Again::Never, "Do not retry", "The same call fails again until you correct the cause."),
];

/// The quoted name and the comment of each documented row in a file's table.
fn rows(path: &str, table: &str) -> Outcome<Vec<(String, String)>> {
    let source = fs::read_to_string(root().join(path))?;
    let table = source.split_once(&format!("\n{table}! {{\n")).with_context(|| format!("{path} has no `{table}!`"))?.1;
    let (mut rows, mut comment) = (Vec::new(), Vec::new());
    for line in table.lines().take_while(|line| *line != "}").map(str::trim) {
        if let Some(text) = line.strip_prefix("///") {
            comment.push(text);
        } else if let Some(name) = line.split('"').nth(1) {
            rows.push((name.to_owned(), cell(&markdown::comment(comment.drain(..)))));
        }
    }
    Ok(rows)
}

pub fn page() -> Outcome<String> {
    let (mut page, meanings) = (INTRODUCTION.to_owned(), rows("crates/api/src/reasons.rs", "catalogue")?);
    for (again, title, advice) in KINDS {
        page += &format!("\n## {title}\n\n{advice}\n\n| Reason | Meaning | gRPC code, AWS error |\n|---|---|---|\n");
        for reason in Reason::ALL.iter().filter(|reason| reason.again() == again) {
            let (name, meaning) = meanings.iter().find(|(name, _)| name == reason.name()).context(reason.name())?;
            page += &format!("| `{name}` | {meaning} | {:?}, {} |\n", reason.code(), reason.aws_error());
        }
    }
    page += "\n## Causes\n\nSome errors also have the metadata `error_cause`, which tells the cases of one reason apart.\n\n\
             | Cause | Meaning |\n|---|---|\n";
    for (name, meaning) in rows("crates/model/src/cause.rs", "causes")? {
        page += &format!("| `{name}` | {meaning} |\n");
    }
    Ok(page)
}
