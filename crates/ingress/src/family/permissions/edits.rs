//! Adds or removes one statement of a bus policy, using optimistic concurrency.

use bytes::Bytes;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::arn::Scope;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::name::BusName;
use bascule_model::uid::ControlIndex;
use bascule_statemachine::codec::control::{Command, ResourceKind};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::ports::propose::Change;

use super::{Stored, change};
use crate::family::{Front, given};
use crate::limits::CONFLICTS_LIMIT_COUNT;
use crate::rooms::{Rooms, Writing};
use crate::stack::Permitted;
use crate::wire;

/// The outcome of one attempt to write the policy.
enum Tried {
    Made(ControlIndex),
    /// The bus changed after it was read.
    BusChanged,
    /// The policies that authorized the request changed.
    RightsChanged(ControlIndex),
}

impl Front {
    /// Applies `edit` and returns the new policy and its control index. After a concurrent change it rereads the policy
    /// and calls `edit` again, so that no statement is silently lost.
    pub(super) async fn edit_policy(
        &self,
        permit: &Permitted,
        bus: &given::NameOrArn,
        content: [u8; 16],
        writing: &Writing,
        edit: impl Fn(&mut Stored, &Scope, &BusName) -> Result<(), Refusal>,
    ) -> Result<(String, u64), Refusal> {
        let mut epochs = permit.epochs();
        for _ in 0..CONFLICTS_LIMIT_COUNT {
            // The edit must see every change committed before this request.
            let view = self.rooms.view(false).await?;
            let scope = Rooms::cluster(&view)?.scope.of_account(permit.account());
            let name = bus.here(&scope, permit.account(), Noun::Bus)?;
            let found = view.bus(permit.account(), name);
            let found = found.ok_or_else(|| wire::fault(Fault::not_found(Noun::Bus, name)))?;
            let mut stored = Stored::read(&found.document)?;
            edit(&mut stored, &scope, &found.name)?;
            let policy = stored.write();
            let command = Command {
                account: permit.account().number(),
                request_id: writing.request_id.clone(),
                content: Bytes::copy_from_slice(&content),
                if_changed_at: found.changed_at.0,
                epochs: Some(epochs.clone()),
                kind: Some(change(ResourceKind::Bus, name, &policy)),
            };
            match self.try_edit(command, writing).await? {
                Tried::Made(index) => return Ok((policy, index.0)),
                Tried::BusChanged => {}
                Tried::RightsChanged(index) => epochs = permit.again(index).await?,
            }
        }
        let message = "other requests keep changing the bus policy: nothing was written, try again";
        Err(Refusal::new(Reason::ConcurrentModification, message))
    }

    async fn try_edit(&self, command: Command, writing: &Writing) -> Result<Tried, Refusal> {
        let change = Change { command, record: Bytes::new(), only_in_term: None };
        let reply = match writing.validate_only {
            true => self.rooms.propose.rehearse(change).await,
            false => self.rooms.propose.control(change).await,
        };
        let reply = reply.map_err(|error| wire::proposed(&error))?;
        match reply.outcome {
            Outcome::Done(_) if writing.validate_only => Ok(Tried::Made(self.rooms.viewer.now().index)),
            Outcome::Done(_) => {
                // The change is committed even if the local view does not catch up. The caller can pass the index to
                // later reads.
                drop(self.rooms.viewer.reached(reply.index).await);
                Ok(Tried::Made(reply.index))
            }
            Outcome::Refused(Fault::ConcurrentModification { .. }) => Ok(Tried::BusChanged),
            Outcome::Refused(Fault::Conflict { index }) => Ok(Tried::RightsChanged(index)),
            Outcome::Refused(fault) => Err(wire::fault(fault)),
            Outcome::Dropped => {
                Err(Refusal::new(Reason::NoLeader, "the leader changed: nothing was written, try again"))
            }
        }
    }
}
