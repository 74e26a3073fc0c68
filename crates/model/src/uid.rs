//! Numeric ids that are never reused within a cluster: uids, control indexes, groups and sequences.

use std::fmt;

/// The number of low bits that hold the counter in a [`Uid`] or [`ControlIndex`].
const COUNTER_BITS: u32 = 48;

macro_rules! incarnated {
    ($name:ident, $what:literal) => {
        #[doc = $what]
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(pub u64);

        impl $name {
            /// Joins a 16-bit incarnation and a counter; `None` if the counter needs more than 48 bits.
            #[must_use]
            pub const fn new(incarnation: u16, counter: u64) -> Option<Self> {
                if counter >> COUNTER_BITS != 0 {
                    return None;
                }
                Some(Self((incarnation as u64) << COUNTER_BITS | counter))
            }

            /// The incarnation of the cluster that issued this value. `restore` and `recover` start a new incarnation.
            #[must_use]
            pub const fn incarnation(self) -> u16 {
                (self.0 >> COUNTER_BITS) as u16
            }

            /// The counter within the incarnation.
            #[must_use]
            pub const fn counter(self) -> u64 {
                self.0 & ((1 << COUNTER_BITS) - 1)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(out, "{}.{}", self.incarnation(), self.counter())
            }
        }
    };
}

incarnated!(Uid, "The never-reused number of a bus, rule, target, queue, connection or destination.");
incarnated!(ControlIndex, "A position in the control group's log, with the incarnation in the high bits.");

/// A Raft group: 0 is the control group, the others are shards. Never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u32);

impl GroupId {
    /// The one group that holds buses, rules and policies.
    pub const CONTROL: Self = Self(0);
}

impl fmt::Display for GroupId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::CONTROL { out.write_str("control") } else { write!(out, "shard-{}", self.0) }
    }
}

/// The position of an event or message in its group. Assigned when the entry is applied, and never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Sequence(pub u64);

/// A node's id. It lasts as long as the node's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct NodeId(pub u64);

/// Names nodes in a sentence: `node 2`, `nodes 2 and 4`, `nodes 2, 3 and 4`.
#[must_use]
pub fn name_nodes(ids: impl IntoIterator<Item = u64>) -> String {
    let ids: Vec<String> = ids.into_iter().map(|id| id.to_string()).collect();
    match ids.as_slice() {
        [] => "no nodes".to_owned(),
        [only] => format!("node {only}"),
        [others @ .., last] => format!("nodes {} and {last}", others.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incarnation_takes_precedence_over_counter_in_ordering() {
        let old = Uid::new(1, (1 << 48) - 1).unwrap();
        let new = Uid::new(2, 0).unwrap();
        assert!(old < new);
        assert_eq!((new.incarnation(), new.counter()), (2, 0));
        assert_eq!((old.incarnation(), old.counter()), (1, (1 << 48) - 1));
        assert_eq!(Uid::new(0, 1 << 48), None);
    }
}
