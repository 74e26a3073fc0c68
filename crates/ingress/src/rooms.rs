//! Bundles the services that request handlers depend on.

use std::sync::Arc;

use bascule_keyring::mac::HandleKeys;
use bascule_keyring::session::SessionKeys;
use bascule_model::ambient::Clock;
use bascule_model::fault::Fault;
use bascule_model::uid::ControlIndex;
use bascule_routing::put::Put;
use bascule_routing::vault::Vault;
use bascule_routing::view::View;
use bascule_routing::viewer::Viewer;
use bascule_statemachine::codec::control::{Command, Kind};
use bascule_statemachine::control::reply::{Done, Outcome};
use bascule_statemachine::control::topology::Cluster;
use bascule_statemachine::ports::ask::Ask;
use bascule_statemachine::ports::cluster::Cluster as Nodes;
use bascule_statemachine::ports::propose::{Change, Propose};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::PolicyWarning;

use crate::endings::Endings;
use crate::limits::CONFLICTS_LIMIT_COUNT;
use crate::stack::Permitted;
use crate::{warnings, wire};

/// The services and ports available to handlers.
#[derive(Clone)]
pub struct Rooms {
    /// Provides the current view.
    pub viewer: Arc<Viewer>,
    /// Publishes events.
    pub put: Arc<Put>,
    /// Encrypts and decrypts payloads.
    pub vault: Arc<Vault>,
    /// Proposes commands to the Raft groups.
    pub propose: Arc<dyn Propose>,
    /// Sends queries to group leaders.
    pub ask: Arc<dyn Ask>,
    /// Keys that sign receipt handles and page tokens.
    pub handles: Arc<HandleKeys>,
    /// Keys that encrypt session tokens.
    pub sessions: Arc<SessionKeys>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Reports the status of nodes and groups.
    pub nodes: Arc<dyn Nodes>,
    /// SHA-256 of the CA certificate that verifies peers, if this node has one.
    pub authority: Option<[u8; 32]>,
    /// Tracks certificates that expire soon.
    pub endings: Arc<Endings>,
}

/// Options common to all write requests.
#[derive(Debug, Clone, Default)]
pub(crate) struct Writing {
    /// Idempotency key: requests with the same id within a day are applied once. May be empty.
    pub(crate) request_id: String,
    /// Whether this is a dry run.
    pub(crate) validate_only: bool,
    /// If nonzero, the change is rejected unless the resource was last modified at this control index.
    pub(crate) if_changed_at: u64,
}

/// The result of a change. After a dry run, `view` does not include the change.
pub(crate) struct Changed {
    pub(crate) done: Done,
    pub(crate) index: ControlIndex,
    pub(crate) view: Arc<View>,
    /// Warnings about parts of the stored policy that have no effect.
    pub(crate) warnings: Vec<PolicyWarning>,
}

impl Rooms {
    /// Returns a view that includes everything committed before the call, or the local view if `allow_stale` is set.
    pub(crate) async fn view(&self, allow_stale: bool) -> Result<Arc<View>, Refusal> {
        if allow_stale {
            return Ok(self.viewer.now());
        }
        let index = self.ask.barrier().await.map_err(|error| wire::asked(&error))?;
        self.viewer.reached(index).await.ok_or_else(wire::stale)
    }

    /// The cluster of a view.
    pub(crate) fn cluster(view: &View) -> Result<&Cluster, Refusal> {
        let missing = || Refusal::new(Reason::NoLeader, "the cluster is not initialized");
        view.cluster.as_deref().ok_or_else(missing)
    }

    /// Proposes a change and waits until the local view includes it. A dry run only validates it against the current
    /// state.
    ///
    /// `content` distinguishes a retry from a different request with the same id. If it is all zeros, the command
    /// itself is compared.
    pub(crate) async fn change(
        &self,
        permit: &Permitted,
        writing: Writing,
        content: [u8; 16],
        kind: Kind,
    ) -> Result<Changed, Refusal> {
        let content = if content == [0; 16] { bytes::Bytes::new() } else { bytes::Bytes::copy_from_slice(&content) };
        let mut command = Command {
            account: permit.account().number(),
            request_id: writing.request_id,
            content,
            if_changed_at: writing.if_changed_at,
            epochs: Some(permit.epochs()),
            kind: Some(kind),
        };
        let mut refused = 0;
        let reply = loop {
            let change = Change { command: command.clone(), record: bytes::Bytes::new(), only_in_term: None };
            let reply = match writing.validate_only {
                true => self.propose.rehearse(change).await,
                false => self.propose.control(change).await,
            };
            let reply = reply.map_err(|error| wire::proposed(&error))?;
            let Outcome::Refused(Fault::Conflict { index }) = reply.outcome else { break reply };
            refused += 1;
            if refused == CONFLICTS_LIMIT_COUNT {
                let message = "the policies that apply to this request keep changing: nothing was written, try again";
                return Err(Refusal::new(Reason::ConcurrentModification, message));
            }
            // Policies changed after authorization, so authorize again.
            command.epochs = Some(permit.again(index).await?);
        };
        let done = match reply.outcome {
            Outcome::Done(done) => done,
            Outcome::Refused(fault) => return Err(wire::fault(fault)),
            Outcome::Dropped => {
                return Err(Refusal::new(Reason::NoLeader, "the leader changed: nothing was written, try again"));
            }
        };
        let told = |view: &View| command.kind.as_ref().map_or_else(Vec::new, |kind| warnings::of_command(kind, view));
        if writing.validate_only {
            let view = self.viewer.now();
            return Ok(Changed { done, index: view.index, warnings: told(&view), view });
        }
        // The change is committed even if the local view does not catch up. The caller can pass the index to later
        // reads.
        let view = self.viewer.reached(reply.index).await.unwrap_or_else(|| self.viewer.now());
        Ok(Changed { done, index: reply.index, warnings: told(&view), view })
    }
}
