//! The port through which log group targets write, implemented by the daemon.

use std::io;

use bascule_model::id::DeliveryId;

/// One delivery to a log group.
#[derive(Debug, Clone, Copy)]
pub struct Line<'a> {
    /// The log group's name. This is untrusted user input.
    pub group: &'a str,
    /// The event as JSON text.
    pub event: &'a str,
    /// The delivery id. It is the same on retries, so that readers can deduplicate.
    pub delivery_id: DeliveryId,
}

/// A destination for log lines. An accepted line has at least been passed to the operating system.
pub trait Sink: Send + Sync {
    /// Writes one line.
    ///
    /// # Errors
    /// Fails on an I/O error. The delivery is then retried.
    fn write(&self, line: Line<'_>) -> io::Result<()>;
}
