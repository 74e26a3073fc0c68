//! The CLI's input and output: reads contexts and files, calls the API, prints results and explains errors.
//!
//! In: a context file, the files that arguments name, stdin, and the API's responses.
//! Out: requests, text for stdout and stderr, and exit codes.
//! Never: prompts, leaks a secret in output, or knows a command.

pub mod client;
pub mod clock;
pub mod context;
pub mod entropy;
pub mod error;
pub mod explain;
pub mod inputs;
pub mod limits;
pub mod login;
pub mod output;
pub mod session;
