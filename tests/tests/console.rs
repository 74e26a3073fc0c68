//! The web console. `tests/aws/test_console_login.py` covers the login with OpenID Connect.
//!
//! In: daemons, and a browser without scripts; for `chromium`, a real one.
//! Out: a failure for each page, action or guard that does not do what `docs/operate/console.md` says.
//! Never: a request to anything but the test's own daemons.

mod actions;
mod chromium;
mod controls;
mod failover;
mod failures;
mod login;
mod managing;
mod map;
mod pages;
mod pipes;
mod queues;
mod samples;
mod shop;
mod updates;
