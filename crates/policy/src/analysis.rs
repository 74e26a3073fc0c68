//! Answers questions about all requests that policies allow.
//!
//! In: compiled policies, what is known about the caller and the resource, and a work budget.
//! Out: an example request that the evaluator has confirmed, a proof that none exists, or the reason for neither.
//! Never: answers "none" unless every possible request was covered, or works beyond its budget.
//!
//! A question becomes a Boolean formula over checks (`goal`), each of which reads one unknown part of the request
//! (`variable`). The values of that part fall into classes that the checks cannot tell apart, so one value per class is
//! enough (`candidates`). The evaluator runs each check on those values, and `formula` searches their combinations.

mod access;
mod answer;
mod attachment;
mod candidates;
mod change;
mod denied_names;
mod example;
mod exposure;
mod finding;
mod formula;
mod goal;
mod operands;
mod patterns;
mod search;
mod space;
mod statements;
mod variable;

pub(crate) use access::any_covers;
pub use access::{adds_grant, find_allowed, granted_actions, mentions_action, sample_resources};
pub use answer::{Answer, Budget, Undecided};
pub use attachment::{Attachment, Document, applies_to};
pub use change::compare;
pub use denied_names::{StoredNames, mistaken_names};
pub use example::{CallerType, Example};
pub use exposure::{exposure, other_regions, outside_callers, public_access};
pub use finding::{Code, Finding};
pub use space::{DELIVERY_ACTIONS, Space, USE_CONNECTION};
pub use statements::{ineffective_denies, ineffective_statements, linted_denies, statement_findings};

/// Returns all findings about one document: whom it admits from outside, and what in it has no effect.
pub fn review(document: &Document, attachment: &Attachment, budget: &mut Budget) -> Vec<Finding> {
    let outside = exposure(document, attachment, budget).into_iter().chain(other_regions(document, attachment, budget));
    outside.chain(statement_findings(document, attachment, budget)).collect()
}
