//! The organization, its accounts, principals and managed policies in the view, converted from their stored rows.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use bascule_model::identity::{Identity, IdentityKind};
use bascule_model::name::AccountId;
use bascule_model::policy::{PolicyArn, PolicyKind};
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_policy::{DocumentKind as Document, Policy};
use bascule_statemachine::codec::control as wire;
use bascule_statemachine::codec::control::AccountQuotas;
use bascule_statemachine::codec::control::rows::{
    self, AccountRow, OrganizationRow, PolicyRow, RoleRow, UnitRow, UserRow, VersionRow,
};

use crate::builtin_policies;
use crate::stored_fields::{compile_policy, tags};

/// The organization and its root.
#[derive(Debug, Clone)]
pub struct Organization {
    /// Its id.
    pub id: String,
    /// The id of its root.
    pub root: String,
    /// Its management account.
    pub management: AccountId,
    /// The control policies attached to it.
    pub attached: Vec<AttachedPolicy>,
    /// How many units it has.
    pub units: u32,
    /// How many accounts it has, including closed ones.
    pub accounts: u32,
    /// When it was created.
    pub created: Millis,
    /// Changes whenever the tree or its policies change.
    pub(crate) epoch: u64,
}

impl Organization {
    pub(crate) fn from_row(row: OrganizationRow) -> Self {
        Self {
            id: row.id,
            root: row.root,
            management: AccountId::from_number(row.management).unwrap_or_default(),
            attached: AttachedPolicy::all(&row.attached),
            units: row.units,
            accounts: row.accounts,
            created: Millis(row.created_ms),
            epoch: row.epoch,
        }
    }
}

/// An organizational unit.
#[derive(Debug, Clone)]
pub struct Unit {
    /// Its uid.
    pub uid: Uid,
    /// Its id.
    pub id: String,
    /// Its name.
    pub name: String,
    /// The id of the root or unit that contains it.
    pub parent: String,
    /// The control policies attached to it.
    pub attached: Vec<AttachedPolicy>,
    /// How many units it contains directly.
    pub child_units: u32,
    /// How many accounts it contains directly.
    pub child_accounts: u32,
    /// When it was created.
    pub created: Millis,
    /// When it last changed.
    pub changed: Millis,
}

impl Unit {
    pub(crate) fn from_row(row: UnitRow) -> Self {
        Self {
            uid: Uid(row.uid),
            id: row.id,
            name: row.name,
            parent: row.parent,
            attached: AttachedPolicy::all(&row.attached),
            child_units: row.child_units,
            child_accounts: row.child_accounts,
            created: Millis(row.created_ms),
            changed: Millis(row.changed_ms),
        }
    }
}

/// An account.
#[derive(Debug, Clone)]
pub struct Account {
    /// Its id.
    pub id: AccountId,
    /// Its name.
    pub name: String,
    /// The id of the root or unit that contains it.
    pub parent: String,
    /// Whether it is closed.
    pub closed: bool,
    /// Whether public resource policies are refused.
    pub block_public_access: bool,
    /// Its quotas.
    pub quotas: AccountQuotas,
    /// The control policies attached to it.
    pub attached: Vec<AttachedPolicy>,
    /// How many roles it has.
    pub roles: u32,
    /// How many users it has.
    pub users: u32,
    /// How many identity policies it has.
    pub policies: u32,
    /// When it was created.
    pub created: Millis,
    /// When it last changed.
    pub changed: Millis,
    /// Changes whenever something in the account changes that affects authorization.
    pub(crate) epoch: u64,
}

impl Account {
    pub(crate) fn from_row(row: AccountRow) -> Option<Self> {
        Some(Self {
            id: AccountId::from_number(row.number)?,
            name: row.name,
            parent: row.parent,
            closed: row.closed,
            block_public_access: row.block_public_access,
            quotas: row.quotas.unwrap_or_default(),
            attached: AttachedPolicy::all(&row.attached),
            roles: row.roles,
            users: row.users,
            policies: row.policies,
            created: Millis(row.created_ms),
            changed: Millis(row.changed_ms),
            epoch: row.epoch,
        })
    }
}

/// A reference to a managed policy. It displays as the policy's ARN.
#[derive(Debug, Clone)]
pub struct AttachedPolicy {
    pub(super) text: Arc<str>,
    /// `None` if the ARN is invalid. Such a policy denies everything.
    pub(super) arn: Option<PolicyArn>,
}

impl AttachedPolicy {
    pub(crate) fn of(text: &str) -> Self {
        Self { text: text.into(), arn: PolicyArn::parse("PolicyArn", text).ok() }
    }

    fn all(texts: &[String]) -> Vec<Self> {
        texts.iter().map(|text| Self::of(text)).collect()
    }
}

impl fmt::Display for AttachedPolicy {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.text)
    }
}

/// The policies and tags of a user or role.
#[derive(Debug, Clone, Default)]
pub struct Grants {
    /// The compiled inline policies.
    pub compiled: Vec<Arc<Policy>>,
    /// The text of the inline policies, by name.
    pub inline: BTreeMap<String, String>,
    /// The attached managed policies.
    pub attached: Vec<AttachedPolicy>,
    /// The permissions boundary.
    pub boundary: Option<AttachedPolicy>,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
}

impl Grants {
    fn from_row(row: rows::Grants) -> Self {
        Self {
            compiled: row
                .inline
                .iter()
                .map(|one| compile_policy(Document::Identity, &one.name, &one.document))
                .collect(),
            inline: row.inline.into_iter().map(|one| (one.name, one.document)).collect(),
            attached: AttachedPolicy::all(&row.attached),
            boundary: (!row.boundary.is_empty()).then(|| AttachedPolicy::of(&row.boundary)),
            tags: tags(row.tags),
        }
    }
}

/// A role.
#[derive(Debug, Clone)]
pub struct Role {
    /// Its uid.
    pub uid: Uid,
    /// The owning account.
    pub account: AccountId,
    /// Its ARN.
    pub arn: String,
    /// Its name.
    pub name: String,
    /// Its IAM path.
    pub path: String,
    /// The owner's description.
    pub description: String,
    /// Its policies and tags.
    pub grants: Grants,
    /// The text of its trust policy.
    pub trust_document: String,
    /// Its compiled trust policy.
    pub trust: Arc<Policy>,
    /// The maximum duration of a session, in seconds.
    pub max_session_s: u32,
    /// Sessions issued before this time are revoked.
    pub sessions_revoked_before: Option<Millis>,
    /// When it was created.
    pub created: Millis,
    /// When it last changed.
    pub changed: Millis,
}

impl Role {
    pub(crate) fn from_row(row: RoleRow, partition: &str) -> Option<Self> {
        let account = AccountId::from_number(row.account)?;
        let arn = format!("arn:{partition}:iam::{account}:role{}{}", row.path, row.name);
        let trust = compile_policy(Document::Trust, &arn, &row.trust);
        let revoked_ms = row.sessions_revoked_before_ms;
        Some(Self {
            uid: Uid(row.uid),
            account,
            arn,
            name: row.name,
            path: row.path,
            description: row.description,
            grants: Grants::from_row(row.grants.unwrap_or_default()),
            trust_document: row.trust,
            trust,
            max_session_s: row.max_session_s,
            sessions_revoked_before: (revoked_ms > 0).then_some(Millis(revoked_ms)),
            created: Millis(row.created_ms),
            changed: Millis(row.changed_ms),
        })
    }
}

/// A user: a service that authenticates with a certificate or an access key.
#[derive(Debug, Clone)]
pub struct User {
    /// Its uid.
    pub uid: Uid,
    /// The owning account.
    pub account: AccountId,
    /// Its ARN.
    pub arn: String,
    /// Its name.
    pub name: String,
    /// Its IAM path.
    pub path: String,
    /// The owner's description.
    pub description: String,
    /// Its policies and tags.
    pub grants: Grants,
    /// The user's certificate identities. If this build cannot parse an identity, `Err` holds its text and it cannot be
    /// used to authenticate.
    pub identities: Vec<Result<Identity, String>>,
    /// Its access keys, ordered by id.
    pub access_keys: Vec<AccessKey>,
    /// When it was created.
    pub created: Millis,
    /// When it last changed.
    pub changed: Millis,
}

impl User {
    pub(crate) fn from_row(row: UserRow, partition: &str) -> Option<Self> {
        let account = AccountId::from_number(row.account)?;
        let arn = format!("arn:{partition}:iam::{account}:user{}{}", row.path, row.name);
        Some(Self {
            uid: Uid(row.uid),
            account,
            arn,
            name: row.name,
            path: row.path,
            description: row.description,
            grants: Grants::from_row(row.grants.unwrap_or_default()),
            identities: row.identities.into_iter().map(|one| identity(&one).ok_or(one.value)).collect(),
            access_keys: row.access_keys.into_iter().map(AccessKey::from_row).collect(),
            created: Millis(row.created_ms),
            changed: Millis(row.changed_ms),
        })
    }
}

/// A user's access key.
#[derive(Clone)]
pub struct AccessKey {
    /// Its uid.
    pub uid: Uid,
    /// Its public id.
    pub id: String,
    /// Whether it can be used.
    pub active: bool,
    /// The encrypted secret. Only the `access_keys` module decrypts it.
    pub encrypted_secret: Bytes,
    /// When it was created.
    pub created: Millis,
}

impl AccessKey {
    fn from_row(row: rows::AccessKey) -> Self {
        Self {
            uid: Uid(row.uid),
            id: row.id,
            active: row.active,
            encrypted_secret: row.sealed,
            created: Millis(row.created_ms),
        }
    }
}

impl fmt::Debug for AccessKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("AccessKey").field("id", &self.id).field("active", &self.active).finish_non_exhaustive()
    }
}

/// A version of a managed policy.
#[derive(Debug, Clone, Default)]
pub struct Version {
    /// Its number, starting at 1.
    pub number: u32,
    /// The text of the policy.
    pub document: String,
    /// When it was created.
    pub created: Millis,
}

impl Version {
    fn from_row(row: VersionRow) -> Self {
        Self { number: row.number, document: row.document, created: Millis(row.created_ms) }
    }
}

/// A managed policy that is not built in.
#[derive(Debug, Clone)]
pub struct ManagedPolicy {
    /// The owning account.
    pub account: AccountId,
    /// Its ARN.
    pub arn: PolicyArn,
    /// Its name.
    pub name: String,
    /// Its IAM path.
    pub path: String,
    /// The owner's description.
    pub description: String,
    /// Its versions, oldest first.
    pub versions: Vec<Version>,
    /// The number of the version that applies.
    pub default_version: u32,
    /// The number of principals, accounts, units and roots that the policy is attached to.
    pub attachments: u32,
    /// How many principals use it as their permissions boundary.
    pub bounded: u32,
    /// When it was created.
    pub created: Millis,
    /// When it last changed.
    pub changed: Millis,
    /// The compiled default version.
    pub(crate) compiled: Arc<Policy>,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
}

impl ManagedPolicy {
    pub(crate) fn from_row(row: PolicyRow, account: AccountId, arn: PolicyArn, old: Option<&Self>) -> Self {
        let versions: Vec<Version> = row.versions.into_iter().map(Version::from_row).collect();
        let text = document(&versions, row.in_force);
        let compiled =
            match old.filter(|old| old.document() == text && old.arn == arn && old.default_version == row.in_force) {
                Some(old) => Arc::clone(&old.compiled),
                None => {
                    let mut compiled = compile_policy(builtin_policies::kind(arn.kind()), &arn.to_string(), text);
                    // Control policies are updated in place, so their number does not identify the document.
                    if !matches!(arn.kind(), PolicyKind::ServiceControl | PolicyKind::ResourceControl) {
                        Arc::make_mut(&mut compiled).set_version(row.in_force);
                    }
                    compiled
                }
            };
        Self {
            account,
            arn,
            name: row.name,
            path: row.path,
            description: row.description,
            versions,
            default_version: row.in_force,
            attachments: row.attachments,
            bounded: row.bounded,
            tags: tags(row.tags),
            created: Millis(row.created_ms),
            changed: Millis(row.changed_ms),
            compiled,
        }
    }

    /// The text of its default version.
    #[must_use]
    pub fn document(&self) -> &str {
        document(&self.versions, self.default_version)
    }
}

fn document(versions: &[Version], number: u32) -> &str {
    versions.iter().find(|version| version.number == number).map_or("", |version| &version.document)
}

/// Parses a stored identity. Returns `None` if this build cannot read it.
fn identity(identity: &wire::Identity) -> Option<Identity> {
    let kind = match identity.kind() {
        wire::IdentityKind::Spiffe => IdentityKind::Spiffe,
        wire::IdentityKind::Dns => IdentityKind::Dns,
        wire::IdentityKind::Uri => IdentityKind::Uri,
        wire::IdentityKind::Unspecified => return None,
    };
    Identity::new(kind, &identity.value).ok()
}

pub(super) fn kind_of(kind: i32) -> Option<PolicyKind> {
    match wire::PolicyKind::try_from(kind).ok()? {
        wire::PolicyKind::Identity => Some(PolicyKind::Identity),
        wire::PolicyKind::ServiceControl => Some(PolicyKind::ServiceControl),
        wire::PolicyKind::ResourceControl => Some(PolicyKind::ResourceControl),
        wire::PolicyKind::Unspecified => None,
    }
}
