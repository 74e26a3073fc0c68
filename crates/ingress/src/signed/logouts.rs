//! Stores the console's logouts in the control state, so that they outlast restarts and lost nodes.

use bytes::Bytes;

use bascule_api::status::Refusal;
use bascule_model::fault::Fault;
use bascule_model::name::AccountId;
use bascule_statemachine::codec::control::{Command, Kind, PutResource, ResourceKey};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::level::Feature;
use bascule_statemachine::level::resources::LOGOUT_KIND;
use bascule_statemachine::ports::propose::{ControlChange, ProposeError};

use super::SignedApi;
use crate::errors;
use crate::limits::{ACCOUNT_LOGOUTS_LIMIT_COUNT, CONSOLE_SESSION_LIMIT_SECONDS};

/// A logout is kept twice as long as its session can last, in case the clocks differ.
const KEPT_MS: u64 = CONSOLE_SESSION_LIMIT_SECONDS as u64 * 2_000;
/// Each logout deletes this many expired ones, so that they need no worker.
const DELETED_COUNT: usize = 2;

impl SignedApi {
    /// Whether the session with this id has been logged out.
    #[must_use]
    pub fn is_logged_out(&self, account: AccountId, id: &str) -> bool {
        self.services.view_store.current().resource(LOGOUT_KIND, account, id).is_some()
    }

    /// Returns when a majority has the logout. Below its feature level, it does nothing.
    ///
    /// # Errors
    /// Fails if the cluster has no majority, or the account has too many logouts.
    pub async fn store_logout(&self, account: AccountId, id: &str) -> Result<(), Refusal> {
        let (view, now) = (self.services.view_store.current(), self.services.clock.wall());
        if !view.has(Feature::StoredLogouts) {
            return Ok(());
        }
        let propose = |kind| {
            let command = Command { account: account.number(), kind: Some(kind), ..Command::default() };
            self.services.propose.control(ControlChange { command, record: Bytes::new(), only_in_term: None })
        };
        let failed = |error: ProposeError| errors::proposal_error(&error);
        let expired = view.resources(LOGOUT_KIND, account).filter(|it| now.since(it.created) > KEPT_MS);
        let expired: Vec<String> = expired.take(DELETED_COUNT).map(|it| it.name.clone()).collect();
        for name in expired {
            propose(Kind::DeleteResource(ResourceKey { kind: LOGOUT_KIND.to_owned(), name })).await.map_err(failed)?;
        }
        let (kind, name, limit) = (LOGOUT_KIND.to_owned(), id.to_owned(), ACCOUNT_LOGOUTS_LIMIT_COUNT);
        let put = PutResource { kind, name, create: true, limit, ..PutResource::default() };
        match propose(Kind::PutResource(put)).await.map_err(failed)?.outcome {
            Outcome::Done(_) | Outcome::Refused(Fault::AlreadyExists { .. }) => Ok(()),
            Outcome::Refused(fault) => Err(errors::fault(fault)),
            Outcome::Dropped => Err(errors::internal("the leader changed before the logout was stored")),
        }
    }
}
