//! The handlers of this feature.
//!
//! In: validated requests.
//! Out: responses from the view or from a proposal's result.
//! Never: handling a request that has bypassed the request stack.

mod backups;
mod certificates;
mod cluster;
mod console;
mod issued;
