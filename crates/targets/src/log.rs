//! The port through which log group targets write, implemented by the daemon.

use std::io;

use bascule_model::ambient::PortFuture;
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

/// A destination for log lines.
pub trait Sink: Send + Sync {
    /// Writes one line. If it goes to a file of its log group, it is durable when the future ends.
    ///
    /// # Errors
    /// Fails on an I/O error. The delivery is then retried.
    fn write<'a>(&'a self, line: Line<'a>) -> PortFuture<'a, io::Result<()>>;
}
