//! The control state machine, which stores resources, the organization, principals, policies, nodes, assignments and
//! revoked certificates.
//!
//! In: committed entries with their log position, and the control group's rows.
//! Out: a reply, and the changed rows as effects, so that views can be updated without rereading the tables.
//! Never: compiles patterns, evaluates policies or decrypts secrets. The proposer validates these inputs.

mod access_key;
mod account;
pub mod archive;
mod assignment;
mod attachment;
mod audit_anchor;
mod bus;
mod certificate;
mod cluster;
mod command_context;
mod connection;
mod control_policy;
mod data_key;
pub mod destination;
mod document;
pub mod encryption_key;
mod epoch;
mod event_source;
mod exposure;
mod growth;
mod iam_commands;
pub mod identity;
mod issued;
mod join;
pub mod key_alias;
mod layout;
pub mod limits;
mod link_token;
pub mod log_group;
pub mod log_settings;
mod membership;
mod organization;
mod pairing;
mod policy;
mod principal;
mod queue;
pub mod recovery;
mod refusal_code;
mod released_reasons;
mod replay;
pub mod reply;
mod request;
mod request_subject;
mod resource;
mod resource_policy;
mod resource_users;
mod resource_versions;
pub mod restore;
mod rewrap;
mod role;
mod rotation;
mod rule;
pub mod rule_digest;
mod schedule;
mod schedule_runs;
pub mod state;
mod tag;
mod target;
#[cfg(test)]
mod tests;
pub mod topology;
mod trust;
pub mod trusted_principals;
mod unit;
mod user;
pub(crate) mod validate;

pub use cluster::updated;
pub use join::secret_hash;

use bascule_model::fault::Fault;
use bascule_model::name::AccountId;
use bascule_model::uid::ControlIndex;

use crate::codec::CodecError;
use crate::codec::control::{Entry, Kind};
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::iam_commands::iam_command;
use crate::control::reply::{CommandSuccess, Outcome, Reply};
use crate::control::state::Effect;
use crate::overlay::Overlay;
use crate::ports::tables::{Read, TableError};

/// An entry's position in the control group's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ControlPosition {
    /// Its index.
    pub index: u64,
    /// The term in which the entry was written.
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
        /// The build that raised the cluster to this feature level.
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
pub fn apply(
    overlay: &mut Overlay<'_>,
    position: ControlPosition,
    entry: &Entry,
) -> Result<(Reply, Vec<Effect>), Error> {
    let meta = state::meta(overlay)?;
    let command = entry.command.as_ref().ok_or(Error::NewerCommand)?;
    let kind = command.kind.as_ref().ok_or(Error::NewerCommand)?;
    let incarnation = match (&meta, kind) {
        (Some(meta), _) => meta.incarnation,
        (None, Kind::Init(init)) => init.incarnation,
        (None, _) => 0,
    };
    let incarnation = u16::try_from(incarnation).unwrap_or_default();
    let index = ControlIndex::new(incarnation, position.index).ok_or(Error::Exhausted)?;
    if entry.only_in_term != 0 && entry.only_in_term != position.term {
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
    let (now_ms, level) = (meta.time_ms, meta.level);

    let known = request::find(overlay, command, kind, (now_ms, level))?;
    if let Some(answer) = known {
        return match answer {
            Ok(reply) => Ok((reply, Vec::new())),
            Err(fault) => refused(fault),
        };
    }
    // Use a separate layer, so that a rejected command leaves no partial writes.
    let mut layer = Overlay::over(&*overlay);
    let mut ctx = CommandContext::new(&*overlay, &mut layer, meta.clone(), index, command);
    let performed = epoch::check_unchanged(&ctx, command).and_then(|()| perform(&mut ctx, kind, initialised));
    let reasons = ctx.take_reasons();
    let (outcome, effects) = match performed {
        Ok(done) => (Outcome::Done(done), ctx.finish()?),
        Err(CommandAbort::Fatal(error)) => return Err(error),
        Err(CommandAbort::Fault(fault)) => {
            layer = Overlay::over(&*overlay);
            if initialised {
                state::put_meta(&mut layer, &meta);
            }
            (Outcome::Refused(fault), if initialised { vec![state::upsert_meta(meta)] } else { Vec::new() })
        }
    };
    let reply = Reply { index, outcome };
    request::remember(&mut layer, command, kind, (now_ms, level), &reply, &reasons)?;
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

fn perform(ctx: &mut CommandContext<'_, '_>, kind: &Kind, initialised: bool) -> Result<CommandSuccess, CommandAbort> {
    match kind {
        Kind::Init(init) => cluster::init(ctx, init, initialised),
        Kind::CreateBus(bus) => bus::create(ctx, bus),
        Kind::UpdateBus(update) => bus::update(ctx, update),
        Kind::DeleteBus(named) => bus::delete(ctx, &named.name),
        Kind::PutRule(rule) => rule::put(ctx, rule),
        Kind::EnableRule(name) => rule::enable(ctx, name),
        Kind::DisableRule(name) => rule::disable(ctx, name),
        Kind::DeleteRule(name) => rule::delete(ctx, name),
        Kind::PutTargets(put) => target::put(ctx, put),
        Kind::RemoveTargets(remove) => target::remove(ctx, remove),
        Kind::SetTargetPaused(set) => target::set_paused(ctx, set),
        Kind::RecordTargetTest(test) => target::record_test(ctx, test),
        Kind::CreateConnection(connection) => connection::create(ctx, connection),
        Kind::UpdateConnection(update) => connection::update(ctx, update),
        Kind::DeleteConnection(named) => connection::delete(ctx, &named.name),
        Kind::DeauthorizeConnection(named) => connection::deauthorize(ctx, &named.name),
        Kind::CreateDestination(destination) => destination::create(ctx, destination),
        Kind::UpdateDestination(update) => destination::update(ctx, update),
        Kind::DeleteDestination(named) => destination::delete(ctx, &named.name),
        Kind::CreateQueue(queue) => queue::create(ctx, queue),
        Kind::DeleteQueue(named) => queue::delete(ctx, &named.name),
        Kind::UpdateQueue(queue) => queue::update(ctx, queue),
        Kind::ConfirmTombstone(confirm) => cluster::confirm(ctx, confirm),
        Kind::Fired(fired) => rule::fired(ctx, fired),
        Kind::RecordRuns(record) => schedule_runs::record(ctx, record),
        Kind::Tag(change) => tag::tag(ctx, change),
        Kind::UpdateQuotas(quotas) => cluster::update_quotas(ctx, quotas),
        Kind::UpdateClusterSettings(update) => cluster::update_settings(ctx, *update),
        Kind::AddLogSource(add) => log_group::add_source(ctx, add),
        iam_command!() => iam_commands::perform(ctx, kind),
        Kind::CreateJoinToken(create) => join::create(ctx, create),
        Kind::DeleteJoinToken(named) => join::delete(ctx, &named.name),
        Kind::RevokeCertificates(revoke) => certificate::revoke(ctx, revoke),
        Kind::ChangeIssued(change) => issued::apply(ctx, change),
        Kind::AdmitNode(admit) => join::admit(ctx, admit),
        Kind::AdmitFirst(first) => membership::first(ctx, first),
        Kind::AnnounceNode(announce) => membership::announce(ctx, announce),
        Kind::ChangeNode(change) => rotation::change_node(ctx, change),
        Kind::Rotate(rotate) => rotation::apply(ctx, rotate),
        Kind::AnchorAuditLog(anchor) => audit_anchor::store(ctx, anchor),
        Kind::Assign(assign) => assignment::assign(ctx, assign),
        Kind::ChangeKey(change) => encryption_key::change(ctx, change),
        Kind::SetDataKey(set) => data_key::set(ctx, set),
        Kind::ReencryptSecret(secret) => data_key::reencrypt(ctx, secret),
        Kind::RewrapDataKeys(command) => rewrap::apply(ctx, command),
        Kind::PutResource(put) => resource::put(ctx, put),
        Kind::DeleteResource(key) => resource::delete(ctx, key),
        Kind::Grow(grow) => growth::grow(ctx, *grow),
        Kind::AdvanceGrowth(it) => growth::advance(ctx, it.step.as_ref().ok_or(Error::NewerCommand)?),
        Kind::RaiseLevel(raise) => cluster::raise_level(ctx, raise),
    }
}
