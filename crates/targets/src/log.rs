//! The port through which log group targets and delivery logs write plain text, implemented by the daemon.
//!
//! In: a line with its permit; for [`store`], the entries of a log group.
//! Out: whether they were written.
//! Never: plain text without a permit.

mod render;
pub mod store;

use std::io;

use bascule_authz::plain_text::{PlainOutput, PlainPermit};
use bascule_authz::target_authz::DeliveryPermission;
use bascule_model::ambient::PortFuture;
use bascule_model::arn::Arn;
use bascule_model::id::DeliveryId;
use bascule_model::name::AccountId;
use bascule_model::target::Route;
use bascule_model::time::Millis;
use bascule_model::trace::TraceContext;
use bascule_view::View;

use crate::authorization;

/// One delivery to a log group.
#[derive(Debug, Clone, Copy)]
pub struct Line<'a> {
    /// Allows it to be plain text.
    pub permit: PlainPermit,
    /// The account of the event's bus.
    pub account: AccountId,
    /// The log group's name. This is untrusted user input.
    pub group: &'a str,
    /// The event as JSON text.
    pub event: &'a str,
    /// The delivery id. It is the same on retries, so that readers can deduplicate.
    pub delivery_id: DeliveryId,
    /// The event's trace context.
    pub trace: Option<&'a TraceContext>,
}

/// A destination for log lines.
pub trait Sink: Send + Sync {
    /// Where the lines go.
    fn output(&self) -> PlainOutput;

    /// Writes one line. If it goes to a file of its log group, it is durable when the future ends.
    ///
    /// # Errors
    /// Fails on an I/O error. The delivery is then retried.
    fn write<'a>(&'a self, line: Line<'a>) -> PortFuture<'a, io::Result<()>>;
}

/// Checks that the delivery log of `bus` may go to this log group of the bus's account, as for a target without a role.
///
/// # Errors
/// Fails with the reason if a policy denies it, or if the account is closed.
pub fn authorize_bus(view: &View, bus: &Arn, group: &str, now: Millis) -> Result<(), String> {
    let group = bus.scope().and_then(|scope| Arn::log_group(&scope, group).ok()).ok_or("its name is not valid")?;
    match authorization::preview_permission(view, bus, None, (&group, Route::Local), now) {
        DeliveryPermission::AllEvents => Ok(()),
        DeliveryPermission::PerEvent => Err("a condition of a policy cannot be evaluated".to_owned()),
        DeliveryPermission::Never(denial) => Err(denial.public_reason),
    }
}
