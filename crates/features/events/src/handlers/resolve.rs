//! Answers a put that asks what an earlier attempt has stored.

use bascule_api::status::Refusal;
use bascule_api::v1::{PutEventsRequest, PutEventsResultEntry};
use bascule_ingress::errors;
use bascule_model::name::AccountId;
use bascule_routing::put::PutMode;

use crate::Handlers;
use crate::entries::to_api;

pub(super) fn check(request: &PutEventsRequest) -> Result<(), Refusal> {
    let id = &request.attempt_id;
    let is_valid =
        (16..=64).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    if !is_valid && (request.resolve || !id.is_empty()) {
        return Err(errors::field("attempt_id", "it must be 16 to 64 random characters from `A-Za-z0-9_-`", id));
    }
    if request.resolve && !request.validate_only {
        return Err(errors::field(
            "validate_only",
            "it must be set with `resolve`, or an older node would store the entries",
            "false",
        ));
    }
    Ok(())
}

impl Handlers {
    /// Adds the ids of the stored entries to the results of a dry run, which has found their warnings. Returns false if
    /// the cluster cannot know them.
    pub(super) async fn resolve(
        &self,
        account: AccountId,
        attempt: &str,
        results: &mut [PutEventsResultEntry],
    ) -> Result<bool, Refusal> {
        let stored =
            Box::pin(self.services.put.resolve(account, attempt)).await.map_err(|error| errors::write_error(&error))?;
        for (at, accepted) in stored.iter().flatten() {
            if let Some(result) = results.get_mut(*at) {
                let PutEventsResultEntry { warning_code, warning_message, .. } = std::mem::take(result);
                *result =
                    PutEventsResultEntry { warning_code, warning_message, ..to_api(Ok(*accepted), PutMode::Write) };
            }
        }
        Ok(stored.is_some())
    }
}
