//! Tests look-ups and tails of audit records. `tests/aws/test_cloudtrail.py` tests the CLI's output and exports.
//!
//! In: daemons with several accounts, and clusters with stopped and old nodes.
//! Out: which records each caller gets, and which nodes are reported as missing.
//! Never: reads the files of a log.

mod calls;
mod nodes;
mod requests;
