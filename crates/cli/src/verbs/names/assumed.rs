//! Looks up a name that was taken without a lookup, once the cluster has said that it does not exist.

use bascule_cli_io::error::Error;
use bascule_cli_io::explain::explain;
use bascule_cli_io::output::record::RecordValue;

use super::Resolver;
use super::accepted::Assumption;
use crate::verbs::CliOutcome;

/// A bare name, and what it was taken for.
pub(super) struct Assumed {
    assumption: &'static Assumption,
    name: String,
    value: String,
}

impl Assumed {
    pub(super) fn new(assumption: &'static Assumption, name: &str, value: &str) -> Self {
        Self { assumption, name: name.to_owned(), value: value.to_owned() }
    }

    /// Only the text tells: a missing role, for example, is a warning that access is denied.
    fn is_missing_in(&self, said: &str) -> bool {
        let says =
            |it: &String| said.contains(&format!("{} `{it}` does not exist", self.assumption.noun).to_lowercase());
        says(&self.name) || says(&self.value)
    }
}

/// What a name probably meant.
pub struct Correction {
    /// What it was taken for, and what may take that place.
    pub replacement: Option<(String, String)>,
    /// The line that tells the user what to write.
    pub hint: String,
}

/// The errors and warnings of a command, in lower case.
fn complaints(ended: Result<&CliOutcome, &Error>) -> String {
    let mut texts = Vec::new();
    if let Ok(outcome) = ended {
        for key in ["Warnings", "FailedEntries"] {
            let Some(RecordValue::List(items)) = outcome.view.json.get(key) else { continue };
            for item in items {
                if let RecordValue::Record(record) = item {
                    texts.extend(record.flat().into_iter().map(|(_, text)| text));
                }
            }
        }
    }
    texts.extend(ended.map_or_else(Some, |outcome| outcome.stop_error.as_ref()).map(|error| explain(error).why));
    texts.join("\n").to_lowercase()
}

impl Resolver<'_> {
    /// Looks up the assumed names that the result of the command calls missing. A failed lookup changes nothing.
    pub async fn corrections(&self, ended: Result<&CliOutcome, &Error>) -> Vec<Correction> {
        let (said, mut all) = (complaints(ended), Vec::new());
        for Assumed { assumption, name, value } in self.assumed.iter().filter(|it| it.is_missing_in(&said)) {
            // Further lookups would probably be denied too.
            let Ok(mut found) = self.find(assumption.otherwise, name).await else { break };
            found.retain(|it| it.value != *value);
            let replacement = match found.as_slice() {
                [] => continue,
                [only] if assumption.may_replace => Some((value.clone(), only.value.clone())),
                _ => None,
            };
            let ways = found
                .iter()
                .map(|it| format!("for the {}, write `{}`", it.kind.noun, it.kind.spelling(name, &it.value)));
            let hint = format!("hint: `{name}` was taken as `{value}`; {}", ways.collect::<Vec<_>>().join("; "));
            all.push(Correction { replacement, hint });
        }
        all
    }
}
