//! Describes a node's free disk space and the write restrictions that follow from it.

use std::fmt;

use bascule_model::size;
use bascule_model::uid::NodeId;

/// The pressure on a node's data disk. Each stage keeps the restrictions of the previous one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskPressure {
    /// All writes are allowed.
    #[default]
    Ample,
    /// The node warns, and each account is limited to its share of the disk.
    Low,
    /// New events are rejected. Deliveries, deletes and reads continue.
    Refusing,
    /// Only the control group's log is written, so that the node stays up until space is freed.
    Paused,
}

impl DiskPressure {
    /// All stages, from most to least free space.
    pub const ALL: [Self; 4] = [Self::Ample, Self::Low, Self::Refusing, Self::Paused];

    /// Returns the number used in heartbeats and metrics, starting at 0.
    #[must_use]
    pub const fn number(self) -> u32 {
        self as u32
    }

    /// Converts a number to a stage. An unknown number is treated as the most severe stage.
    #[must_use]
    pub fn of_number(number: u32) -> Self {
        Self::ALL.into_iter().find(|stage| stage.number() == number).unwrap_or(Self::Paused)
    }
}

/// The disk that holds a node's data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DataDisk {
    /// Bytes that the node may still write.
    pub free_bytes: u64,
    /// Bytes of the whole disk.
    pub total_bytes: u64,
    /// The node rejects new events when free space is below this.
    pub refuse_below_bytes: u64,
    /// The current pressure stage.
    pub stage: DiskPressure,
}

/// A node whose full disk keeps a group from taking new events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskShortage {
    /// The node.
    pub node: NodeId,
    /// Its disk.
    pub space: DataDisk,
}

impl fmt::Display for DiskShortage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DataDisk { free_bytes, refuse_below_bytes, .. } = self.space;
        write!(
            out,
            "the disk of node {} has {} of free space, and new events are refused below {}",
            self.node.0,
            size::format(free_bytes),
            size::format(refuse_below_bytes)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stages_have_their_numbers_and_order() {
        for (number, stage) in DiskPressure::ALL.into_iter().enumerate() {
            assert_eq!(stage.number() as usize, number);
            assert_eq!(DiskPressure::of_number(stage.number()), stage);
        }
        assert!(DiskPressure::ALL.is_sorted());
        assert_eq!(DiskPressure::of_number(9), DiskPressure::Paused);
    }
}
