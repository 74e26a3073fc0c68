//! `bascule audit`: searches, follows and exports the records of calls.
//!
//! In: a filter and a window of time.
//! Out: records on stdout or in files; on stderr, the nodes that could not be read.
//! Never: reports success for a search that lacks a node, or lets a record's text control the terminal.

use crate::verbs::resource::commands;

mod cloudtrail;
mod export;
mod filter;
mod lookup;
mod ocsf;
mod print;
mod proof;
mod search;
mod tail;

commands! {
    ctx;
    /// Search the records of all nodes, newest first. Exits with 1 if a node cannot be read
    Lookup(args: Box<lookup::LookupArgs>) => Box::pin(lookup::run(*args, ctx)).await;
    /// Show the records of all nodes as they are written
    Tail(args: Box<tail::TailArgs>) => Box::pin(tail::run(*args, ctx)).await;
    /// Write records as JSON Lines, CloudTrail files or OCSF. Exits with 1 if a node cannot be read
    Export(args: Box<export::ExportArgs>) => Box::pin(export::run(*args, ctx)).await;
    /// The subcommands for verification
    #[command(flatten)]
    Proof(verb: proof::Verb) => Box::pin(proof::run(verb, ctx)).await;
}
