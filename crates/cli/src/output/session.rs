//! Output for role sessions and the caller's identity.

use bascule_api::iam::v1::{AssumeRoleResponse, GetCallerIdentityResponse};

use crate::output::record::Record;
use crate::output::{Part, View};

/// Shows the caller's identity.
pub fn caller(it: &GetCallerIdentityResponse) -> View {
    View::one(Record::of(it))
}

/// Shows a new session. Only machine-readable output has the token; tables show the instructions in `how`.
pub fn begun(it: AssumeRoleResponse, how: Vec<String>) -> View {
    let about = Record::of(&it);
    let parts = vec![Part::Fields(about.flat()), Part::Block(how)];
    View::new(parts, about.secret("SessionToken", it.session_token))
}
