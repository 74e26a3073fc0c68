//! Event schemas: validation with bounded work, compatibility, and inference from events.
//!
//! In: schemas, events and patterns.
//! Out: verdicts with their reasons, and inferred schemas.
//! Never: I/O, or work without a limit.

mod can_match;
mod cases;
mod compatibility;
mod error;
mod infer;
pub mod limits;
mod schema;

pub use can_match::{Candidate, Mismatch, can_match};
pub use compatibility::{Compatibility, Incompatibility, check_compatibility};
pub use error::{SchemaError, Violation};
pub use infer::{InferError, Shape};
pub use schema::{Describes, Draft, Format, Formats, Schema, openapi_to_draft4};
