//! The data folder: its files and databases, their checks and the free space.
//!
//! In: the folder that the settings name.
//! Out: open databases, and reports of damage and of a full disk.
//! Never: asking another node.

pub mod archive_check;
pub mod data_dir;
pub mod databases;
pub mod file_copies;
pub mod log_format;
pub mod node_audit;
pub mod peer_addresses;
pub mod removal;
pub mod scrub;
pub mod space_watch;
pub mod upgrade;
