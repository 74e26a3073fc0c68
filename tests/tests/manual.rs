//! Checks the README and the manual against the product.
//!
//! In: the Markdown pages, the source code and the built programs.
//! Out: a failure for each command, setting, metric, log line or link that does not exist.
//! Never: a changed file, unless `BASCULE_BLESS` asks to regenerate a page.

mod audience;
mod commands;
mod help;
mod links;
mod monitoring;
mod names;
mod pages;
mod redirects;
mod reference;
mod threat_model;
mod walkthrough;
