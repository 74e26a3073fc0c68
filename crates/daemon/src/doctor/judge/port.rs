//! Checks whether a listen port is available.

use crate::doctor::finding::{Check, Finding};
use crate::doctor::readings::{Holder, Port, Tried};

/// Checks one port. `holder` is `None` if it is unknown whether a daemon is running.
pub fn port(check: Check, port: &Port, holder: Option<Holder>) -> Finding {
    let Port { key, address, .. } = port;
    let ours = holder.is_some_and(|holder| holder != Holder::Nobody);
    match &port.tried {
        Tried::Free if ours => Finding::warn(
            check,
            format!("basculed is using the data folder, but nothing is listening on {address}"),
            format!(
                "the daemon is still starting or was started with a different `{key}`: restart it, or correct the \
                 configuration"
            ),
        ),
        Tried::Free => Finding::ok(check, format!("{address} is free")),
        Tried::Chosen => Finding::ok(check, "a free port is picked at startup"),
        Tried::Held if ours => match &port.answer {
            None => Finding::ok(check, format!("{address} is in use, and basculed is running")),
            Some(Ok(())) => Finding::ok(check, format!("the node on {address} is ready")),
            Some(Err(why)) => Finding::warn(
                check,
                format!("{address} is in use, but the readiness check failed: {why}"),
                "wait if the node is starting; otherwise see its log and docs/troubleshooting.md#node-does-not-start",
            ),
        },
        Tried::Held if holder.is_none() => Finding::skipped(
            check,
            format!("{address} is in use; this user lacks permission to check whether basculed is using it"),
        ),
        Tried::Held => Finding::fail(
            check,
            format!("another process listens on {address}, and this node is not running"),
            format!("find the process with `ss -ltnp` and stop it, or set `{key}` to another port"),
        ),
        Tried::Denied => Finding::fail(
            check,
            format!("this user lacks permission to listen on {address}"),
            format!("set `{key}` to a port above 1023, or give the daemon CAP_NET_BIND_SERVICE"),
        ),
        Tried::NoSuchAddress => Finding::fail(
            check,
            format!("{address} is not an address of this machine"),
            format!("set `{key}` to an address of this machine, or to 0.0.0.0 or [::] for all interfaces"),
        ),
        Tried::Failed(why) => Finding::fail(
            check,
            format!("cannot listen on {address}: {why}"),
            format!("set `{key}` to another address"),
        ),
    }
}
