//! The permanent numbers of all tables, which prefix their keys.
//!
//! A number is never reused or redefined. Retired tables stay in the list.

/// A table of one group. The number is the first byte of each of its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Table {
    /// Every group: one row of state machine metadata (next sequence number, watermark, group time).
    Meta = 1,

    /// Control: (account, bus name) → bus.
    Buses = 16,
    /// Control: (bus uid, rule name) → rule.
    Rules = 17,
    /// Control: (rule uid, target id) → target.
    Targets = 18,
    /// Control: (account, connection name) → connection, with secrets encrypted by the cluster's at-rest key.
    Connections = 19,
    /// Control: (account, API destination name) → API destination.
    Destinations = 20,
    /// Control: (account, queue name) → queue.
    Queues = 21,
    /// Control: (uid) → tombstone of a deleted resource, with the groups that have not confirmed it.
    Deleted = 22,
    /// Control: (key id) → wrapped data key of a bus.
    DataKeys = 23,
    /// Control: (account, operation, request id) → the original reply, kept for a day.
    Requests = 24,
    /// Control: () → the organisation.
    Organization = 25,
    /// Control: (unit id) → organisational unit.
    Units = 26,
    /// Control: (parent id, unit name) → unit id.
    UnitNames = 27,
    /// Control: (account) → account.
    Accounts = 28,
    /// Control: (account, role name in lower case) → role.
    Roles = 29,
    /// Control: (account, user name in lower case) → user.
    Users = 30,
    /// Control: (account, kind, policy name in lower case) → managed policy.
    Policies = 31,
    /// Control: (certificate identity) → the user it belongs to.
    Identities = 32,
    /// Control: (access key id) → the user it belongs to.
    AccessKeys = 33,
    /// Control: (account, kind, name) → generic resource.
    Resources = 34,
    /// Control: (uid, uid of a generic resource that refers to it) → that resource's kind and name.
    ResourceUsers = 35,
    /// Control: (uid of a generic resource, number) → version.
    ResourceVersions = 36,
    /// Control: like `Resources`, for schedules, so that a scan of an account's resources does not read them.
    Schedules = 37,
    /// Control: (account, uid of a role or resource whose policy trusts a principal of that account) → where it is stored.
    Trusting = 38,
    /// Control: () → the link tokens that cannot be redeemed again.
    UsedLinkTokens = 39,
    /// Control: (node id) → node. Never deleted.
    Nodes = 40,
    /// Control: (token id) → join token.
    JoinTokens = 41,
    /// Control: (group) → the nodes assigned to it.
    Assignments = 42,
    /// Control: (serial number in hexadecimal) → revoked certificate.
    RevokedCertificates = 43,
    /// Control: (node id, log) → the head of an audit log. Never deleted.
    AuditAnchors = 44,
    /// Control: (whether short-lived, expiry, start of the digest) → an issued certificate or session.
    IssuedCredentials = 50,

    /// Shard: (sequence) → event that is still needed for delivery.
    Events = 64,
    /// Shard: (target uid, sequence) → reference: a pending delivery's attempts, due time and last error, kept
    /// independently of the watermark.
    Refs = 65,
    /// Shard: (target uid) → a detached lane and its reason.
    Lanes = 66,
    /// Shard: (sequence) → finished targets of an event above the watermark.
    Exceptions = 67,
    /// Shard: (target uid) → how many deliveries ended in each terminal state.
    Counts = 68,
    /// Shard: (queue uid, sequence, target uid) → message.
    Messages = 69,
    /// Shard: (queue uid, due, sequence, target uid) → empty. Indexes messages by the time they become visible.
    Visible = 70,
    /// Shard: (bus uid, sequence, target uid) → dead letter that did not go to a dead-letter queue.
    DeadLetters = 71,
    /// Shard: (uid) → tombstone of a deleted queue or bus that match stamps may still refer to.
    Tombstones = 72,
    /// Shard: (sequence, target uid) → outcome other than `delivered`.
    Outcomes = 73,
    /// Shard: (bus uid, token MAC) → the event that was put with the token.
    Tokens = 74,
    /// Shard: (expiry, bus uid, token MAC) → its account's number, or empty without an account.
    /// Indexes tokens by expiry time.
    TokenAges = 75,
    /// Shard: (bus uid, both halves of the event id, sequence) → empty. Indexes events by id.
    EventIds = 76,
    /// Shard: (archive uid, minute of ingestion, index within the minute) → archived event.
    ArchiveEvents = 77,
    /// Shard: (archive uid, minute of ingestion) → count, bytes and range of event times.
    ArchiveMinutes = 78,
    /// Shard: (archive uid) → count and bytes, and the progress of deletion.
    ArchiveTotals = 79,
    /// Shard: (0, uid of a bus or queue) → the bytes that it stores; (1, account) → the number of its tokens.
    Usage = 80,
    /// Shard: (number) → the encrypted payload of events, messages and dead letters. It never changes.
    Bodies = 81,
    /// Shard, in pages: (0, 0, number), or an archived event's key → how many rows refer to that body.
    BodyOwners = 82,
    /// Shard, in pages: (queue uid, sequence) → message of a direct target.
    MessagePages = 83,
    /// Shard, in pages: (queue uid, due, sequence) → target uid. Like `Visible`, for those messages.
    VisiblePages = 84,
    /// Shard, in pages: (sequence) → what `Events` would hold, if that is small.
    EventPages = 85,
    /// Shard, in pages: (target uid, sequence) → nothing. Like `Refs`, for references without data.
    RefPages = 86,
    /// Shard: (replay uid) → the replay's position, counts and share of its rate limit.
    Replays = 90,
    /// Shard: (both halves of a lane id) → the floor and last use of a lane in another region.
    TransferLanes = 100,
    /// Shard: (hour of last use, both halves of the lane id) → empty. Indexes those lanes by age.
    TransferLaneAges = 101,
    /// Shard: (both halves of the lane id, sender sequence, arrival id) → empty. An event that the lane may repeat.
    TransferArrivals = 102,
    /// Shard: (target, destination or queue, both halves of a key's MAC) → the key's first event or message.
    Chains = 110,
    /// Shard: (the same, sequence) → empty. An event or message that waits behind that one.
    ChainFollowers = 111,
    /// Shard: (queue uid, due, sequence) → empty. Indexes the first message of each group by when it can be received.
    FifoHeads = 112,
    /// Shard: (period and part of an attempt's MAC, more of it, first position) → the events that the attempt stored.
    PutAttempts = 113,
    /// Shard: (target uid, sequence) → empty. The first event of a key, while another target has an earlier one for the
    /// same destination.
    WaitingHeads = 114,
    /// Shard: (slot) → how far it has left this group. Never deleted, so that a late put is turned away.
    LeavingSlots = 115,
    /// Shard: (slot, both halves of a key's MAC) → the targets for which a key of a leaving slot stays.
    PinnedKeys = 116,
}

impl Table {
    /// All tables, sorted by number.
    pub const ALL: [Self; 65] = [
        Self::Meta,
        Self::Buses,
        Self::Rules,
        Self::Targets,
        Self::Connections,
        Self::Destinations,
        Self::Queues,
        Self::Deleted,
        Self::DataKeys,
        Self::Requests,
        Self::Organization,
        Self::Units,
        Self::UnitNames,
        Self::Accounts,
        Self::Roles,
        Self::Users,
        Self::Policies,
        Self::Identities,
        Self::AccessKeys,
        Self::Resources,
        Self::ResourceUsers,
        Self::ResourceVersions,
        Self::Schedules,
        Self::Trusting,
        Self::UsedLinkTokens,
        Self::Nodes,
        Self::JoinTokens,
        Self::Assignments,
        Self::RevokedCertificates,
        Self::AuditAnchors,
        Self::IssuedCredentials,
        Self::Events,
        Self::Refs,
        Self::Lanes,
        Self::Exceptions,
        Self::Counts,
        Self::Messages,
        Self::Visible,
        Self::DeadLetters,
        Self::Tombstones,
        Self::Outcomes,
        Self::Tokens,
        Self::TokenAges,
        Self::EventIds,
        Self::ArchiveEvents,
        Self::ArchiveMinutes,
        Self::ArchiveTotals,
        Self::Usage,
        Self::Bodies,
        Self::BodyOwners,
        Self::MessagePages,
        Self::VisiblePages,
        Self::EventPages,
        Self::RefPages,
        Self::Replays,
        Self::TransferLanes,
        Self::TransferLaneAges,
        Self::TransferArrivals,
        Self::Chains,
        Self::ChainFollowers,
        Self::FifoHeads,
        Self::PutAttempts,
        Self::WaitingHeads,
        Self::LeavingSlots,
        Self::PinnedKeys,
    ];

    /// Returns the table with this number, if this build knows it.
    #[must_use]
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|table| *table as u8 == number)
    }

    /// Whether the rows contain only uids, event ids, integers, MACs and encrypted frames, so that storage need not
    /// encrypt them again.
    ///
    /// This applies only to tables on the hot path. All others are encrypted with the at-rest key.
    #[must_use]
    pub const fn is_clear(self) -> bool {
        matches!(
            self,
            Self::Meta
                | Self::Events
                | Self::Lanes
                | Self::Exceptions
                | Self::Counts
                | Self::Visible
                | Self::Tombstones
                | Self::Tokens
                | Self::TokenAges
                | Self::EventIds
                | Self::ArchiveEvents
                | Self::ArchiveMinutes
                | Self::ArchiveTotals
                | Self::Usage
                | Self::Bodies
                | Self::BodyOwners
                | Self::MessagePages
                | Self::VisiblePages
                | Self::EventPages
                | Self::RefPages
                | Self::TransferLanes
                | Self::TransferLaneAges
                | Self::TransferArrivals
                | Self::Chains
                | Self::ChainFollowers
                | Self::FifoHeads
                | Self::PutAttempts
                | Self::WaitingHeads
                | Self::LeavingSlots
                | Self::PinnedKeys
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_numbers_are_ordered_and_round_trip() {
        for pair in Table::ALL.windows(2) {
            assert!((pair[0] as u8) < pair[1] as u8, "{pair:?}");
        }
        for table in Table::ALL {
            assert_eq!(Table::from_number(table as u8), Some(table));
        }
        assert_eq!(Table::from_number(0), None);
    }
}
