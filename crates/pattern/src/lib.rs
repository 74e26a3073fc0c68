//! Parses EventBridge event patterns, with EventBridge's error texts, and matches events against them.
//!
//! In: the text of a pattern, the text of an event.
//! Out: a [`ast::Pattern`], an [`event::Event`], whether they match, and an [`explain::Explanation`] why not.
//! Never: I/O, clocks, recursion whose depth the input controls, or a library's interpretation of JSON numbers.
//!
//! The semantics follow the operators page of the EventBridge user guide. Cases it does not cover follow the observed
//! behaviour of event-ruler 2.0.1.

pub mod address;
pub mod ast;
mod cost;
pub mod distance;
pub mod error;
pub mod evaluate;
pub mod event;
pub mod explain;
mod fold;
mod json;
pub mod limits;
pub mod lint;
pub mod matcher;
pub mod near_miss;
pub mod number;
mod parse;
mod wildcard;

#[cfg(test)]
mod tests;

pub use ast::Pattern;
pub use error::{BadEvent, Excess, Invalid, TooManyCombinations};
pub use event::Event;
