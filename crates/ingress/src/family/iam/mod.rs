//! Handles the IAM API: users, access keys, roles, managed policies and the organization.
//!
//! In: validated `bascule.iam.v1` requests.
//! Out: responses built from the view's IAM index or from a proposal's result.
//! Never: evaluating policies (the `policy` crate does that), or checking attachments and quotas (the state machine
//! does that).

mod access_keys;
mod given;
mod grants;
mod organizations;
mod policies;
mod roles;
mod users;

use bascule_api::status::Refusal;
use bascule_model::name::AccountId;
use bascule_policy::Policy;
use bascule_statemachine::codec::control::Kind;
use bascule_statemachine::ports::propose::ProposeError;

use crate::family::Front;
use crate::rooms::{Changed, Rooms, Writing};
use crate::stack::{Checked, Permitted};
use crate::wire;

/// The feature level at which all nodes read ARNs with fewer than six parts, such as `arn:aws:sqs`.
const SHORT_ARNS_LEVEL: u32 = 1;

/// A change to a named resource in the caller's account.
struct Change {
    /// The resource's name or id.
    name: String,
    kind: Kind,
    /// Hash that identifies a retry when the command contains generated values. If all zeros, the command itself
    /// identifies it.
    content: [u8; 16],
    writing: Writing,
}

/// The result of a change or dry run.
struct Acted {
    account: AccountId,
    name: String,
    changed: Changed,
}

impl Acted {
    const fn index(&self) -> u64 {
        self.changed.index.0
    }
}

impl Change {
    const fn new(name: String, kind: Kind, writing: Writing) -> Self {
        Self { name, kind, content: [0; 16], writing }
    }
}

impl Front {
    async fn act(&self, checked: Checked<Change>) -> Result<Acted, Refusal> {
        let (permit, change) = checked.into_parts();
        self.act_for(&permit, change).await
    }

    /// Rejects a policy that older nodes cannot parse while the cluster may still have such nodes. They would treat it
    /// as denying everything.
    fn unless_too_new(&self, kind: &Kind) -> Result<(), Refusal> {
        let document = match kind {
            Kind::PutInlinePolicy(put) => &put.document,
            Kind::CreatePolicy(create) => &create.document,
            Kind::CreatePolicyVersion(create) => &create.document,
            _ => return Ok(()),
        };
        let level = Rooms::cluster(&self.rooms.viewer.now())?.level;
        if level >= SHORT_ARNS_LEVEL || !Policy::has_short_arn(document) {
            return Ok(());
        }
        Err(wire::proposed(&ProposeError::FeatureNotReady { level, needed: SHORT_ARNS_LEVEL, older: Vec::new() }))
    }

    async fn act_for(&self, permit: &Permitted, change: Change) -> Result<Acted, Refusal> {
        let Change { name, kind, content, writing } = change;
        self.unless_too_new(&kind)?;
        let changed = self.rooms.change(permit, writing, content, kind).await?;
        Ok(Acted { account: permit.account(), name, changed })
    }
}
