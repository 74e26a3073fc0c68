//! Shows and steers the deliveries of a target: status, pauses, tests, resends and dead letters.
//!
//! In: validated requests, and the state of deliveries on the leaders.
//! Out: that state, and commands that deliver events again or delete dead letters.
//! Never: sending an event to a target that the caller may not use.

mod access;
pub mod handlers;
mod limits;

bascule_handlers::feature! {
    ListRecordedDeliveries ListDeadLetters RedriveDeadLetters RedriveDeadLetterQueue PurgeDeadLetters DescribeDelivery
    PauseTarget ResumeTarget TestTarget ResendEvent CheckTargetHealth ListBlockedKeys UnblockKey
}
