//! Tests that changes to exported audit logs are found and named.
//!
//! In: generated exports with one change each, 100,000 of them with `BASCULE_LONG=1`; and exports of running nodes.
//! Out: the findings of both verifiers.
//! Never: takes an expected finding from a verifier.

mod changes;
mod copies;
mod exports;
mod generated;
mod nodes;
mod python;
