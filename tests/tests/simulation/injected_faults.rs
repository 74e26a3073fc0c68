//! Deliberate bugs that the simulation must detect, implemented in its wrappers and never in production code.

/// An injected fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum InjectedBug {
    /// No fault: production behaviour.
    #[default]
    Nothing,
    /// The log reports records as durable before they are synced.
    AckBeforeSync,
    /// The network fabricates followers' acknowledgements.
    AckBeforeQuorum,
    /// A restart loses the node's vote.
    LostVote,
    /// A restart keeps the rows, but not their applied position.
    DoubleApply,
    /// A linearizable read is served from local state.
    StaleRead,
    /// Checkpoints forget which deliveries above the watermark are done.
    DroppedException,
    /// Rows are flushed before the audit log is synced.
    UnsyncedAudit,
    /// The column family for archived events is created while a flush waits, which then leaves it out.
    UnflushedArchive,
    /// The references to a body are not counted, so it is deleted with the first of them.
    EarlyRelease,
    /// A body stays after its last reference.
    LeakedBody,
    /// The winner of an early election delivers without waiting for the end of the old lease.
    EarlyDelivery,
    /// An event gets its reference before its predecessor of the same key has ended.
    EarlyPromotion,
    /// A put with an ordering key goes to another group when its own fails.
    FallbackGroup,
    /// A node notes a token although its put may not commit, and answers repeats from that note.
    TokenBeforeCommit,
    /// The cluster stays at feature level 3, where a target that gets another ARN loses its backlog.
    DroppedBacklog,
    /// Events are stamped without their destination, so each target has its own order.
    OrderPerTarget,
    /// The leader does not order the events from before a change of their target.
    UnorderedBacklog,
    /// A node does not say which groups it cannot ask. At feature level 3, their leaders do not move either.
    UnreachableIsEmpty,
    /// A slot goes to its destination while events and tokens of its keys are still in the old group.
    EarlyHandOver,
}

/// All injected faults.
pub(crate) const INJECTED_BUGS: [InjectedBug; 19] = [
    InjectedBug::AckBeforeSync,
    InjectedBug::AckBeforeQuorum,
    InjectedBug::LostVote,
    InjectedBug::DoubleApply,
    InjectedBug::StaleRead,
    InjectedBug::DroppedException,
    InjectedBug::UnsyncedAudit,
    InjectedBug::UnflushedArchive,
    InjectedBug::EarlyRelease,
    InjectedBug::LeakedBody,
    InjectedBug::EarlyDelivery,
    InjectedBug::EarlyPromotion,
    InjectedBug::FallbackGroup,
    InjectedBug::TokenBeforeCommit,
    InjectedBug::DroppedBacklog,
    InjectedBug::OrderPerTarget,
    InjectedBug::UnorderedBacklog,
    InjectedBug::UnreachableIsEmpty,
    InjectedBug::EarlyHandOver,
];

impl InjectedBug {
    /// The feature level of the cluster. Two bugs are the behavior of an older one.
    pub(crate) const fn level(self) -> u32 {
        match self {
            Self::DroppedBacklog | Self::UnreachableIsEmpty => 3,
            _ => bascule_statemachine::level::HIGHEST,
        }
    }

    /// Returns a description of the fault.
    pub(crate) const fn description(self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::AckBeforeSync => "a log acknowledges before it is synced",
            Self::AckBeforeQuorum => "the network acknowledges in followers' names",
            Self::LostVote => "a restart forgets votes",
            Self::DoubleApply => "a restart applies entries twice",
            Self::StaleRead => "a read is answered from what is there",
            Self::DroppedException => "checkpoints forget their exceptions",
            Self::UnsyncedAudit => "rows are flushed before their audit records",
            Self::UnflushedArchive => "a flush leaves out the first archived events",
            Self::EarlyRelease => "a body is deleted with its first reference",
            Self::LeakedBody => "a body outlasts its references",
            Self::EarlyDelivery => "a new leader delivers during the old lease",
            Self::EarlyPromotion => "an event is promoted before its predecessor has ended",
            Self::FallbackGroup => "a key falls back to another group",
            Self::TokenBeforeCommit => "a token is recorded before its commit",
            Self::DroppedBacklog => "a new ARN drops the backlog",
            Self::OrderPerTarget => "two rules to one queue have two orders",
            Self::UnorderedBacklog => "a backlog from before a change is not ordered",
            Self::UnreachableIsEmpty => "a group that cannot be reached looks empty",
            Self::EarlyHandOver => "a slot is handed over too early",
        }
    }
}
