//! The limits of this crate. Each name ends with its unit.

/// Maximum archives per account.
pub const ARCHIVES_LIMIT_COUNT: u32 = bascule_model::limits::ACCOUNT_ARCHIVES_LIMIT_COUNT;

/// Maximum length of an archive's name, as in EventBridge.
pub const ARCHIVE_NAME_LIMIT_CHARS: usize = 48;

/// Maximum retention period of an archive: the largest integer that AWS SDKs can read.
pub const ARCHIVE_RETENTION_LIMIT_DAYS: u32 = i32::MAX.unsigned_abs();

/// Maximum archived events per page.
pub const ARCHIVE_PAGE_LIMIT_EVENTS: usize = 5_000;

/// Maximum bytes of archived events per page. The last event may exceed it.
pub const ARCHIVE_PAGE_LIMIT_BYTES: usize = 1_900_000;

/// Maximum number of archives that the cluster's status lists as having gaps.
pub const INCOMPLETE_ARCHIVES_LIMIT_COUNT: usize = 100;
