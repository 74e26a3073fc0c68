//! The control state machine, which stores resources, the organization, principals, policies, nodes, assignments and
//! revoked certificates.
//!
//! In: committed entries with their log position, and the control group's rows.
//! Out: a reply, and the changed rows as effects, so that views can be updated without rereading the tables.
//! Never: compiles patterns, evaluates policies or decrypts secrets. The proposer validates these inputs.

mod access_key;
mod account;
mod assignment;
mod attachment;
mod bus;
mod certificate;
mod cluster;
mod connection;
mod desk;
pub mod destination;
mod document;
mod epoch;
pub(crate) mod form;
mod join;
pub mod limits;
mod membership;
mod node;
mod organization;
mod policy;
mod principal;
mod queue;
pub mod reply;
mod request;
mod resource;
mod resource_policy;
mod role;
mod rule;
pub mod state;
mod tag;
mod target;
#[cfg(test)]
mod tests;
pub mod topology;
mod unit;
mod user;

pub use cluster::updated;
pub use join::secret_hash;

use bascule_model::fault::Fault;
use bascule_model::name::AccountId;
use bascule_model::uid::ControlIndex;

use crate::codec::CodecError;
use crate::codec::control::{Entry, Kind};
use crate::control::desk::{Desk, Stop};
use crate::control::reply::{Done, Outcome, Reply};
use crate::control::state::Effect;
use crate::overlay::Overlay;
use crate::ports::tables::{Read, TableError};

/// An entry's position in the control group's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// Its index.
    pub index: u64,
    /// The term whose leader wrote it.
    pub term: u64,
}

/// A fatal error in applying an entry, which stops the group. An ordinary rejection is a [`Fault`] in the reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Reading the tables failed.
    #[error(transparent)]
    Tables(#[from] TableError),
    /// This build cannot decode a row.
    #[error("cannot decode a row of the control group")]
    Row(#[from] CodecError),
    /// A newer build wrote the command.
    #[error("the command was written by a newer build; upgrade this node")]
    NewerCommand,
    /// This build does not support the cluster's feature level.
    #[error(
        "the cluster is at feature level {level}, but this build supports only levels up to {highest}; \
         upgrade this node to build `{build}` or later",
        highest = crate::level::HIGHEST
    )]
    NewerLevel {
        /// The level.
        level: u32,
        /// The build that raised the cluster to it.
        build: String,
    },
    /// The log index or the uid counter exceeds 48 bits.
    #[error("the control group's log index or uid counter has overflowed")]
    Exhausted,
}

/// Applies one entry. A rejected command changes only the group time and the stored reply.
///
/// # Errors
/// Fails with [`Error`], leaving `overlay` unchanged.
pub fn apply(overlay: &mut Overlay<'_>, place: Place, entry: &Entry) -> Result<(Reply, Vec<Effect>), Error> {
    let meta = state::meta(overlay)?;
    let command = entry.command.as_ref().ok_or(Error::NewerCommand)?;
    let kind = command.kind.as_ref().ok_or(Error::NewerCommand)?;
    let incarnation = match (&meta, kind) {
        (Some(meta), _) => meta.incarnation,
        (None, Kind::Init(init)) => init.incarnation,
        (None, _) => 0,
    };
    let incarnation = u16::try_from(incarnation).unwrap_or_default();
    let index = ControlIndex::new(incarnation, place.index).ok_or(Error::Exhausted)?;
    if entry.only_in_term != 0 && entry.only_in_term != place.term {
        return Ok((Reply { index, outcome: Outcome::Dropped }, Vec::new()));
    }
    let refused = |fault| Ok((Reply { index, outcome: Outcome::Refused(fault) }, Vec::new()));
    if meta.is_none() && !matches!(kind, Kind::Init(_)) {
        return refused(Fault::Unavailable { reason: "the cluster is not initialised".to_owned() });
    }
    if AccountId::from_number(command.account).is_none() {
        return refused(Fault::invalid("Account", "it must have twelve digits", &command.account.to_string()));
    }
    let initialised = meta.is_some();
    let mut meta = meta.unwrap_or_default();
    meta.time_ms = meta.time_ms.max(entry.time_ms);
    let now_ms = meta.time_ms;

    let known = request::find(overlay, command, kind, now_ms)?;
    if let Some(answer) = known {
        return match answer {
            Ok(reply) => Ok((reply, Vec::new())),
            Err(fault) => refused(fault),
        };
    }
    // Use a separate layer, so that a rejected command leaves no partial writes.
    let mut layer = Overlay::over(&*overlay);
    let mut desk = Desk::new(&*overlay, &mut layer, meta.clone(), index, command);
    let performed = epoch::unless_moved(&desk, command).and_then(|()| perform(&mut desk, kind, initialised));
    let (outcome, effects) = match performed {
        Ok(done) => (Outcome::Done(done), desk.finish()?),
        Err(Stop::Broken(error)) => return Err(error),
        Err(Stop::Fault(fault)) => {
            layer = Overlay::over(&*overlay);
            if initialised {
                state::put_meta(&mut layer, &meta);
            }
            (Outcome::Refused(fault), if initialised { vec![state::upsert_meta(meta)] } else { Vec::new() })
        }
    };
    let reply = Reply { index, outcome };
    request::remember(&mut layer, command, kind, now_ms, &reply)?;
    for (key, change) in layer.into_batch().changes {
        match change {
            Some(row) => overlay.put(key, row),
            None => overlay.delete(key),
        }
    }
    Ok((reply, effects))
}

/// Converts a log index to a control index, using the stored incarnation (0 before `Init`).
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn index_of(read: &dyn Read, index: u64) -> Result<ControlIndex, Error> {
    let incarnation = state::meta(read)?.map_or(0, |meta| meta.incarnation);
    ControlIndex::new(u16::try_from(incarnation).unwrap_or_default(), index).ok_or(Error::Exhausted)
}

fn perform(desk: &mut Desk<'_, '_>, kind: &Kind, initialised: bool) -> Result<Done, Stop> {
    match kind {
        Kind::Init(init) => cluster::init(desk, init, initialised),
        Kind::CreateBus(bus) => bus::create(desk, bus),
        Kind::UpdateBus(update) => bus::update(desk, update),
        Kind::DeleteBus(named) => bus::delete(desk, &named.name),
        Kind::PutRule(rule) => rule::put(desk, rule),
        Kind::EnableRule(name) => rule::enable(desk, name),
        Kind::DisableRule(name) => rule::disable(desk, name),
        Kind::DeleteRule(name) => rule::delete(desk, name),
        Kind::PutTargets(put) => target::put(desk, put),
        Kind::RemoveTargets(remove) => target::remove(desk, remove),
        Kind::CreateConnection(connection) => connection::create(desk, connection),
        Kind::UpdateConnection(update) => connection::update(desk, update),
        Kind::DeleteConnection(named) => connection::delete(desk, &named.name),
        Kind::DeauthorizeConnection(named) => connection::deauthorize(desk, &named.name),
        Kind::CreateDestination(destination) => destination::create(desk, destination),
        Kind::UpdateDestination(update) => destination::update(desk, update),
        Kind::DeleteDestination(named) => destination::delete(desk, &named.name),
        Kind::CreateQueue(queue) => queue::create(desk, queue),
        Kind::DeleteQueue(named) => queue::delete(desk, &named.name),
        Kind::UpdateQueue(queue) => queue::update(desk, queue),
        Kind::ConfirmTombstone(confirm) => cluster::confirm(desk, confirm),
        Kind::Fired(fired) => rule::fired(desk, fired),
        Kind::Tag(change) => tag::tag(desk, change),
        Kind::UpdateQuotas(quotas) => cluster::update_quotas(desk, quotas),
        Kind::Organize(message) => organization::organize(desk, message),
        Kind::CreateUnit(create) => unit::create(desk, create),
        Kind::RenameUnit(rename) => unit::rename(desk, rename),
        Kind::DeleteUnit(unit) => unit::delete(desk, &unit.id),
        Kind::CreateAccount(create) => account::create(desk, create),
        Kind::MoveAccount(to) => account::relocate(desk, to),
        Kind::CloseAccount(account) => account::close(desk, account.number),
        Kind::ReopenAccount(account) => account::reopen(desk, account.number),
        Kind::CreateRole(create) => role::create(desk, create),
        Kind::UpdateRole(update) => role::update(desk, update),
        Kind::DeleteRole(named) => role::delete(desk, &named.name),
        Kind::CreateUser(create) => user::create(desk, create),
        Kind::UpdateUser(update) => user::update(desk, update),
        Kind::DeleteUser(named) => user::delete(desk, &named.name),
        Kind::SetIdentities(set) => user::set_identities(desk, set),
        Kind::PutInlinePolicy(put) => principal::put_inline(desk, put),
        Kind::DeleteInlinePolicy(delete) => principal::delete_inline(desk, delete),
        Kind::AttachPolicy(attach) => principal::attach(desk, attach),
        Kind::DetachPolicy(detach) => principal::detach(desk, detach),
        Kind::TagPrincipal(change) => principal::tag(desk, change),
        Kind::CreatePolicy(create) => policy::create(desk, create),
        Kind::DeletePolicy(name) => policy::delete(desk, name),
        Kind::CreatePolicyVersion(create) => policy::create_version(desk, create),
        Kind::DeletePolicyVersion(delete) => policy::delete_version(desk, delete),
        Kind::SetDefaultPolicyVersion(set) => policy::set_in_force(desk, set),
        Kind::AttachControlPolicy(attach) => node::attach(desk, attach),
        Kind::DetachControlPolicy(detach) => node::detach(desk, detach),
        Kind::PutResourcePolicy(put) => resource_policy::put(desk, put),
        Kind::DeleteResourcePolicy(resource) => resource_policy::delete(desk, resource),
        Kind::CreateAccessKey(create) => access_key::create(desk, create),
        Kind::UpdateAccessKey(update) => access_key::update(desk, update),
        Kind::DeleteAccessKey(key) => access_key::delete(desk, key),
        Kind::CreateJoinToken(create) => join::create(desk, create),
        Kind::DeleteJoinToken(named) => join::delete(desk, &named.name),
        Kind::RevokeCertificates(revoke) => certificate::revoke(desk, revoke),
        Kind::AdmitNode(admit) => join::admit(desk, admit),
        Kind::AdmitFirst(first) => membership::first(desk, first),
        Kind::AnnounceNode(announce) => membership::announce(desk, announce),
        Kind::ChangeNode(change) => membership::change(desk, change),
        Kind::Assign(assign) => assignment::assign(desk, assign),
        Kind::PutResource(put) => resource::put(desk, put),
        Kind::DeleteResource(key) => resource::delete(desk, key),
        Kind::RaiseLevel(raise) => cluster::raise_level(desk, raise),
    }
}
