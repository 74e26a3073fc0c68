//! The handlers of this feature.
//!
//! In: validated requests.
//! Out: responses from the view or from a proposal's result.
//! Never: handling a request that has bypassed the request stack.

pub mod acknowledgements;
mod proofs;
pub mod records;
