//! Gives each pipe a hidden rule, with one lane for each thing that it reads or calls. No event is stored for them.

use std::sync::Arc;

use bascule_model::arn::Arn;
use bascule_model::name::{AccountId, RuleName};
use bascule_model::uid::{ControlIndex, Uid};
use bascule_statemachine::codec::control::Target;
use bascule_statemachine::codec::control::rows::ResourceRow;
use bascule_statemachine::level::resources::PIPE;

use crate::{Lane, Resource, View, hidden_rules};

/// No other bus can have this name, because of its slash.
const BUS_NAME: &str = "aws.pipes/pipes";
/// A hidden bus's uid is its account's number in an incarnation that no cluster reaches. That of schedules is the next.
const BUS_INCARNATION: u16 = 0x3FFE;
/// A lane's uid is that of its pipe with the part's number here, in bits of the incarnation that no cluster reaches.
const PART_SHIFT: u32 = 59;

/// One of the things that a pipe reads or calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// Its ARN is that of the queue, or else of the connection.
    Source = 1,
    /// The enrichment.
    Enrichment = 2,
    /// The target.
    Target = 3,
    /// The dead-letter queue.
    DeadLetters = 4,
}

impl Part {
    const ALL: [Self; 4] = [Self::Source, Self::Enrichment, Self::Target, Self::DeadLetters];

    /// The id of its stored target.
    #[must_use]
    pub const fn id(self) -> &'static str {
        match self {
            Self::Source => "source",
            Self::Enrichment => "enrichment",
            Self::Target => "target",
            Self::DeadLetters => "dead-letter-queue",
        }
    }

    /// Returns the part that a stored target with this id is.
    #[must_use]
    pub fn of_id(id: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|part| part.id() == id)
    }

    const fn lane_uid(self, pipe: Uid) -> Uid {
        Uid(pipe.0 | (self as u64) << PART_SHIFT)
    }
}

/// Returns the uid of the hidden bus that has an account's pipes.
#[must_use]
pub const fn pipe_bus_uid(account: AccountId) -> Uid {
    Uid((BUS_INCARNATION as u64) << 48 | account.number())
}

pub(crate) const fn is_pipe_bus(bus: Uid) -> bool {
    bus.incarnation() == BUS_INCARNATION
}

impl Lane {
    /// Returns which part of a pipe it is, if any.
    #[must_use]
    pub fn pipe_part(&self) -> Option<Part> {
        is_pipe_bus(self.bus).then(|| Part::of_id(self.target.id.as_str()))?
    }
}

impl View {
    /// Returns the pipes of all accounts.
    pub fn every_pipe(&self) -> impl Iterator<Item = &Arc<Resource>> {
        let buses = self.buses.range(pipe_bus_uid(AccountId::default())..).take_while(|(uid, _)| is_pipe_bus(**uid));
        buses.flat_map(|(_, bus)| bus.rules.values()).filter_map(|rule| self.resources.by_uid(rule.uid))
    }

    /// Returns the pipe with this uid.
    #[must_use]
    pub fn pipe(&self, uid: Uid) -> Option<&Arc<Resource>> {
        self.resources.by_uid(uid).filter(|it| it.kind == PIPE.kind)
    }

    /// Returns the pipe that a lane belongs to.
    #[must_use]
    pub fn pipe_of(&self, lane: &Lane) -> Option<&Arc<Resource>> {
        is_pipe_bus(lane.bus).then(|| self.resources.by_uid(lane.rule))?
    }

    /// Returns the lane of a pipe's part, if it has that part.
    #[must_use]
    pub fn pipe_lane(&self, pipe: Uid, part: Part) -> Option<&Arc<Lane>> {
        self.lane(part.lane_uid(pipe))
    }

    /// Whether a pipe of `account` reads one of that account's built-in queues. It then only moves what the account stores
    /// already, so the size of that queue must not stop it.
    #[must_use]
    pub fn moves_within(&self, pipe: &Resource, account: AccountId) -> bool {
        let source = self.pipe_lane(pipe.uid, Part::Source).and_then(|lane| self.queue_of(lane.target.local_arn()?));
        pipe.account == account && source.is_some_and(|queue| queue.account == account)
    }

    /// Returns the ARN of a pipe.
    #[must_use]
    pub fn pipe_arn(&self, pipe: &Resource) -> Option<Arn> {
        Arn::parse("Arn", &PIPE.arn_of(&self.cluster.as_ref()?.scope.of_account(pipe.account), &pipe.name)).ok()
    }

    /// Does nothing for any other resource. Call it before the row replaces the old one.
    pub(super) fn put_pipe(&mut self, row: &ResourceRow) {
        let uid = Uid(row.uid);
        // A new `Lane` would interrupt the calls that wait.
        if row.kind != PIPE.kind || self.resources.by_uid(uid).is_some_and(|old| old.targets == row.targets) {
            return;
        }
        self.delete_hidden_rule(uid);
        if self.try_put_pipe(row).is_none() {
            tracing::error!(%uid, "ignoring a pipe that this build cannot read; upgrade this node");
        }
    }

    fn try_put_pipe(&mut self, row: &ResourceRow) -> Option<()> {
        let (uid, account) = (Uid(row.uid), AccountId::from_number(row.account)?);
        let bus = self.hidden_bus((pipe_bus_uid(account), BUS_NAME), account)?;
        let lane = |stored: &Target| {
            let uids = (Part::of_id(&stored.id)?.lane_uid(uid), uid, bus.uid);
            hidden_rules::lane(uids, stored, ControlIndex(row.changed_at)).map(Arc::new)
        };
        let lanes = row.targets.iter().map(lane).collect::<Option<_>>()?;
        self.put_hidden_rule(bus, (uid, &row.name, RuleName::parse(&row.name).ok()?), lanes);
        Some(())
    }
}
