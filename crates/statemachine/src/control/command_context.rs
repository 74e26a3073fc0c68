//! The context in which one control command runs: its rows, cluster metadata, index, time and effects.

use std::cell::RefCell;
use std::collections::BTreeMap;

use prost::Message;

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::Quotas;
use bascule_model::uid::{ControlIndex, Uid};

use crate::codec;
use crate::codec::control::issued::IssuedCredential;
use crate::codec::control::rows::{AccountCounts, DataKeyRow, DeletedKind, DeletedRow};
use crate::codec::control::{Command, DataKey};
use crate::control::Error;
use crate::control::epoch::{self, FingerprintFn};
use crate::control::refusal_code::{self, CodedReason, RefusalCode};
use crate::control::state::{self, Effect, StoredRow};
use crate::control::{released_reasons, trust};
use crate::key::{Key, Part, Range};
use crate::level::Feature;
use crate::overlay::Overlay;
use crate::ports::tables::{Read, TableError};
use crate::table_ids::Table;

/// Why a command ends early.
#[derive(Debug)]
pub(super) enum CommandAbort {
    /// The command is rejected. The fault can be stored in `Requests`, so take its text from
    /// [`CommandContext::reason`].
    Fault(Fault),
    /// A fatal error that stops the group.
    Fatal(Error),
}

impl From<Fault> for CommandAbort {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl From<Error> for CommandAbort {
    fn from(error: Error) -> Self {
        Self::Fatal(error)
    }
}

impl From<TableError> for CommandAbort {
    fn from(error: TableError) -> Self {
        Self::Fatal(error.into())
    }
}

/// The state of one command being applied.
pub(super) struct CommandContext<'desk, 'rows> {
    before: &'desk dyn Read,
    rows: &'desk mut Overlay<'rows>,
    effects: Vec<Effect>,
    /// The reasons given so far that are stored as codes.
    reasons: RefCell<Vec<CodedReason>>,
    /// Changed rows that can affect authorization, each with its fingerprint function.
    fingerprinted: BTreeMap<Key, FingerprintFn>,
    /// The feature level before the command.
    level_before: u32,
    /// The cluster's metadata row, written back when the command finishes.
    pub(super) meta: state::Meta,
    /// The command's control index.
    pub(super) index: ControlIndex,
    /// Group time.
    pub(super) now_ms: u64,
    /// The account that the command acts on.
    pub(super) account: u64,
    pub(super) if_changed_at: u64,
}

impl<'desk, 'rows> CommandContext<'desk, 'rows> {
    /// Creates a context. `rows` must initially have the same content as `before`.
    pub(super) fn new(
        before: &'desk dyn Read,
        rows: &'desk mut Overlay<'rows>,
        meta: state::Meta,
        index: ControlIndex,
        command: &Command,
    ) -> Self {
        Self {
            before,
            rows,
            effects: Vec::new(),
            reasons: RefCell::default(),
            fingerprinted: BTreeMap::new(),
            level_before: meta.level,
            now_ms: meta.time_ms,
            meta,
            index,
            account: command.account,
            if_changed_at: command.if_changed_at,
        }
    }

    /// Advances the affected epochs, writes the metadata row and returns the effects.
    pub(super) fn finish(mut self) -> Result<Vec<Effect>, Error> {
        trust::update_index(self.before, self.rows, self.fingerprinted.keys(), [self.level_before, self.meta.level])?;
        self.effects.extend(epoch::advance(self.before, self.rows, &self.fingerprinted, self.index)?);
        state::put_meta(self.rows, &self.meta);
        self.effects.push(state::upsert_meta(self.meta));
        Ok(self.effects)
    }

    pub(super) fn get<M: Message + Default>(&self, key: &Key) -> Result<Option<M>, CommandAbort> {
        Ok(state::read(self.rows, key)?)
    }

    /// Returns all rows of a table. Use only for tables of bounded size.
    pub(super) fn list<M: Message + Default>(&self, table: Table) -> Result<Vec<M>, CommandAbort> {
        self.scan(&Range::all(table, []), usize::MAX)
    }

    /// Returns the rows of a table whose keys start with an account or a uid. A quota must bound their number.
    pub(super) fn list_of<M: Message + Default>(&self, table: Table, owner: u64) -> Result<Vec<M>, CommandAbort> {
        self.first_of(table, owner, usize::MAX)
    }

    /// Returns the first of those rows. The keys must hold no names, whose order is arbitrary.
    pub(super) fn first_of<M: Message + Default>(
        &self,
        table: Table,
        owner: u64,
        limit_rows: usize,
    ) -> Result<Vec<M>, CommandAbort> {
        self.scan(&Range::all(table, [owner]), limit_rows)
    }

    fn scan<M: Message + Default>(&self, range: &Range, limit_rows: usize) -> Result<Vec<M>, CommandAbort> {
        let rows = self.rows.scan(range, limit_rows)?;
        let rows = rows.iter().map(|(_, bytes)| codec::decode(bytes).map_err(Error::from));
        Ok(rows.collect::<Result<_, _>>()?)
    }

    /// Returns a row of this account, or a not-found fault.
    pub(super) fn get_or_not_found<R: StoredRow>(
        &self,
        table: Table,
        kind: Kind,
        name: &str,
    ) -> Result<R, CommandAbort> {
        Ok(self.get(&named_key(table, self.account, name))?.ok_or_else(|| Fault::not_found(kind, name))?)
    }

    pub(super) fn put<R: StoredRow>(&mut self, row: R) {
        self.track_fingerprint::<R>(row.key());
        self.rows.put(row.key(), codec::encode(&row));
        self.effects.push(Effect::Upsert(Box::new(row.wrap())));
    }

    pub(super) fn delete<R: StoredRow>(&mut self, row: &R, kind: Kind, uid: u64) {
        self.track_fingerprint::<R>(row.key());
        self.rows.delete(row.key());
        self.effects.push(Effect::Delete { kind, uid: Uid(uid) });
    }

    /// Deletes the row of an expired credential, which has no uid.
    pub(super) fn expire(&mut self, row: &IssuedCredential) {
        self.rows.delete(row.key());
        self.effects.push(Effect::ExpireCredential(row.digest.clone()));
    }

    fn track_fingerprint<R: StoredRow>(&mut self, key: Key) {
        if R::AFFECTS_AUTH {
            self.fingerprinted.insert(key, epoch::fingerprint_row::<R>);
        }
    }

    /// Writes a secondary index row, which is not published to views.
    pub(super) fn put_index<M: Message>(&mut self, key: Key, row: &M) {
        self.rows.put(key, codec::encode(row));
    }

    pub(super) fn delete_index(&mut self, key: Key) {
        self.rows.delete(key);
    }

    /// Allocates a new uid.
    pub(super) fn new_uid(&mut self) -> Result<u64, CommandAbort> {
        let counter = self.meta.next_uid.max(1);
        let uid = Uid::new(self.index.incarnation(), counter).ok_or(Error::Exhausted)?;
        self.meta.next_uid = counter + 1;
        Ok(uid.0)
    }

    /// Whether the cluster's level enables a feature. Any behavior that differs from an older build must depend on it.
    pub(super) const fn has(&self, feature: Feature) -> bool {
        feature.is_enabled_at(self.meta.level)
    }

    /// Returns the text for a fault's reason or limit. Use it unchanged: the stored reply then holds only the code and
    /// the values.
    pub(super) fn reason(&self, code: RefusalCode, values: &[&str]) -> String {
        if let Some(sentence) = released_reasons::sentence(code).filter(|_| !self.has(Feature::RefusalCodes)) {
            return refusal_code::fill(sentence, values);
        }
        let reason = CodedReason::new(code, values);
        let text = reason.text.clone();
        self.reasons.borrow_mut().push(reason);
        text
    }

    /// Returns the fault for a resource whose state is in the way.
    pub(super) fn invalid_state(
        &self,
        kind: Kind,
        name: impl Into<String>,
        code: RefusalCode,
        values: &[&str],
    ) -> Fault {
        Fault::invalid_state(kind, name, self.reason(code, values)).because(code.cause(values))
    }

    pub(super) fn take_reasons(&self) -> Vec<CodedReason> {
        self.reasons.take()
    }

    pub(super) fn quotas(&self) -> Quotas {
        self.meta.quotas.map_or_else(Quotas::default, state::quotas)
    }

    /// Rejects the command if the resource changed since the caller read it.
    pub(super) fn check_unchanged(&self, kind: Kind, name: &str, changed_at: u64) -> Result<(), CommandAbort> {
        if self.if_changed_at == 0 || self.if_changed_at == changed_at {
            return Ok(());
        }
        Err(Fault::ConcurrentModification { kind, name: name.to_owned() }.into())
    }

    /// For a missing resource: rejects the command if the caller expected the resource to exist.
    pub(super) fn check_not_expected(&self, kind: Kind, name: &str) -> Result<(), CommandAbort> {
        self.check_unchanged(kind, name, 0)
    }

    /// This account's counts.
    pub(super) fn counts(&mut self) -> &mut AccountCounts {
        let account = self.account;
        let accounts = &mut self.meta.accounts;
        let position = match accounts.binary_search_by_key(&account, |counts| counts.account) {
            Ok(position) => position,
            Err(position) => {
                accounts.insert(position, AccountCounts { account, ..AccountCounts::default() });
                position
            }
        };
        &mut accounts[position]
    }

    /// Stores a new data key for a bus and returns its id.
    pub(super) fn put_data_key(
        &mut self,
        data_key: Option<&DataKey>,
        bus_uid: u64,
        key_identifier: &str,
    ) -> Result<bytes::Bytes, CommandAbort> {
        let row = self.new_data_key(data_key, bus_uid, key_identifier)?;
        let key_id = row.key_id.clone();
        self.put(row);
        Ok(key_id)
    }

    /// Checks a new data key and builds its row.
    pub(super) fn new_data_key(
        &self,
        data_key: Option<&DataKey>,
        bus_uid: u64,
        key_identifier: &str,
    ) -> Result<DataKeyRow, CommandAbort> {
        let Some(data_key) = data_key.filter(|key| key.key_id.len() == 16 && !key.wrapped.is_empty()) else {
            return Err(Fault::invalid("data key", "it must have an id of 16 bytes and be wrapped", "").into());
        };
        let row = DataKeyRow {
            key_id: data_key.key_id.clone(),
            wrapped: data_key.wrapped.clone(),
            bus_uid,
            key_identifier: key_identifier.to_owned(),
            created_ms: self.now_ms,
            ..DataKeyRow::default()
        };
        if self.get::<DataKeyRow>(&row.key())?.is_some() {
            let name = data_key.key_id.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
            return Err(Fault::already_exists(Kind::DataKey, name).into());
        }
        Ok(row)
    }

    /// Records a deletion that every shard group must confirm.
    pub(super) fn add_tombstone(&mut self, kind: DeletedKind, uid: u64, name: &str) {
        let row = DeletedRow {
            uid,
            kind: kind as i32,
            account: self.account,
            name: name.to_owned(),
            waiting: self.meta.groups.clone(),
            deleted_ms: self.now_ms,
        };
        self.put(row);
    }
}

/// Builds the key used by most tables: an account or parent number, and a name.
pub(super) fn named_key(table: Table, number: u64, name: &str) -> Key {
    Key::new(table, [Part::Number(number), Part::from(name)])
}

/// Builds a key for an IAM name, which is case-insensitive (`reference_iam-quotas`).
pub(super) fn case_folded_key(table: Table, number: u64, name: &str) -> Key {
    named_key(table, number, &name.to_ascii_lowercase())
}

/// Fails if adding one more item would exceed `max`.
pub(super) fn check_quota(limit: &str, count: u32, max: u32) -> Result<(), CommandAbort> {
    if count >= max {
        return Err(Fault::limit(limit, u64::from(count) + 1, max).into());
    }
    Ok(())
}
