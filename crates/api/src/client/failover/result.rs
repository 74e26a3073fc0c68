//! The result of one entry, and what it says about the entry and about its region.

use std::error::Error as _;
use std::io;
use std::sync::Arc;

use tonic::Code;

use crate::error::Error;
use crate::reasons::{Again, Reason};
use crate::v1::PutEventsResultEntry;

/// The result of one entry.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RegionalResult {
    /// The region that accepted the event, that may have stored it, or that was tried last. No other region has it.
    pub region: Arc<str>,
    /// That region's result for the entry, which can be an error code, or the error of the whole call.
    pub result: Result<PutEventsResultEntry, Arc<Error>>,
}

/// Whether a region has an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PutOutcome {
    /// The region accepted it.
    Accepted,
    /// No region stored it.
    NotStored,
    /// The region may have stored it. Putting it again can create a second event with another id, in either region.
    Unknown,
}

/// What a result says about its region, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    /// It accepted the entry, or refused it for a reason that another region must not get around.
    Answered,
    /// It did not answer, or does not know the outcome.
    Unknown,
    /// It cannot store events now, and did not store this one.
    Unavailable,
}

impl RegionalResult {
    /// Whether the region has the event.
    pub fn outcome(&self) -> PutOutcome {
        self.classify().0
    }

    pub(super) fn verdict(&self) -> Verdict {
        self.classify().1
    }

    fn classify(&self) -> (PutOutcome, Verdict) {
        let reason = match self.result.as_ref().map_err(|error| &**error) {
            Ok(entry) if entry.error_code.is_empty() => return (PutOutcome::Accepted, Verdict::Answered),
            Ok(entry) => Reason::from_name(&entry.error_code),
            Err(Error::Refused(refusal)) => Some(refusal.reason),
            Err(Error::Unreachable { source, .. }) if is_tls_failure(source) => {
                return (PutOutcome::NotStored, Verdict::Answered);
            }
            Err(Error::Unreachable { .. } | Error::Silent { .. }) => {
                return (PutOutcome::NotStored, Verdict::Unavailable);
            }
            Err(
                Error::Deadline { .. }
                | Error::Foreign { code: Code::Unavailable | Code::Unknown | Code::Internal, .. },
            ) => Some(Reason::OutcomeUnknown),
            Err(_) => None,
        };
        match reason {
            Some(
                Reason::NoLeader
                | Reason::StaleView
                | Reason::Draining
                | Reason::Overloaded
                | Reason::StorageFull
                | Reason::AuditUnavailable,
            ) => (PutOutcome::NotStored, Verdict::Unavailable),
            Some(reason) if reason.again() == Again::Unknown => (PutOutcome::Unknown, Verdict::Unknown),
            Some(Reason::Cancelled | Reason::Internal) | None => (PutOutcome::Unknown, Verdict::Answered),
            Some(_) => (PutOutcome::NotStored, Verdict::Answered),
        }
    }
}

/// Whether TLS itself failed, as with the wrong CA. Failing over would hide that mistake permanently.
fn is_tls_failure(error: &tonic::transport::Error) -> bool {
    let mut causes = std::iter::successors(error.source(), |cause| (*cause).source());
    causes.any(|cause| cause.downcast_ref::<io::Error>().is_some_and(|it| it.kind() == io::ErrorKind::InvalidData))
}
