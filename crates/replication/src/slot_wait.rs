//! Lets a proposal wait while too many are in flight, so that a burst of one caller does not get others refused.

use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::limits::SLOT_WAIT_LIMIT_MS;

/// Waits in line for a proposal's slot, for a limited time.
pub(crate) async fn wait_for_slot(slots: &Semaphore) -> Option<SemaphorePermit<'_>> {
    if let Ok(slot) = slots.try_acquire() {
        return Some(slot);
    }
    tokio::time::timeout(Duration::from_millis(SLOT_WAIT_LIMIT_MS), slots.acquire()).await.ok()?.ok()
}
