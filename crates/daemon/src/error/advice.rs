//! What to do about each error: the second half of the last line that the daemon says.

use std::io::{self, ErrorKind};

use bascule_replication::group::StartError;

use crate::error::Error;
use crate::space;

impl Error {
    /// What happened, why, and what to do: one line.
    #[must_use]
    pub fn explained(&self) -> String {
        let what = self.chain();
        match self.advice() {
            "" => what,
            advice => format!("{}. {advice}", what.trim_end_matches('.')),
        }
    }

    /// What to do; empty where the error says it itself.
    fn advice(&self) -> &'static str {
        match self {
            Self::Config(_) => {
                "Correct the lines named; `basculed check` reads the configuration and does nothing else"
            }
            Self::Plant { .. } => "Unset the variable",
            Self::Present { .. } => "Choose other folders, or move these aside if nobody needs them any more",
            Self::NotWhole { .. } => {
                "Put back the folder as it was, or replace the node: docs/runbooks/data-folder-lost.md"
            }
            Self::Differs { .. } => "Correct the configuration, or name the data folder that belongs to it",
            Self::InUse { .. } => "Stop the other process first, or name another data folder",
            Self::NotLoopback { .. } => {
                "Use 127.0.0.1 or [::1], or make a node for callers elsewhere with `basculed init`"
            }
            Self::LogFolderInside { .. } => "Choose a folder outside the data folder",
            Self::Keys(_) => {
                "See that `keys.root` names this cluster's root key, and that the file is the daemon's alone (mode 0600)"
            }
            Self::Pki(_) | Self::Listener { .. } => {
                "See that certificate, key and authorities can be read by the daemon's user, belong together and are not over: `basculed \
                 doctor` says which is wrong, and `basculed renew` issues the node's own anew"
            }
            Self::Egress(_) => "Correct the ranges",
            Self::File { source, .. } => of_file(source),
            Self::Socket { source, .. } => of_socket(source),
            Self::Storage(_) | Self::Rows { .. } | Self::Disk { .. } => of_disk(&self.chain()),
            Self::Groups(StartError::Timing { .. }) => "Correct the section `[raft]` of the configuration",
            Self::Groups(_) | Self::GroupStopped { .. } | Self::Init { .. } => {
                "Start the node again; if it ends in the same way, `basculed doctor` looks at its disk and its peers, and \
                 docs/runbooks/node-does-not-start.md says how to go on"
            }
            Self::Entropy(_) | Self::Metrics { .. } | Self::System { .. } => {
                "See that the process may have as many threads, files and as much memory as it needs: `basculed doctor`"
            }
            Self::Panicked { .. } | Self::Ended(_) => {
                "This is a fault of basculed, please report this line; started again, the node recovers from its logs"
            }
            // They say it themselves.
            Self::NotInitialised { .. }
            | Self::DataMissing { .. }
            | Self::NewerLevel { .. }
            | Self::NotAdmitted { .. }
            | Self::NoMember { .. }
            | Self::HalfJoined { .. }
            | Self::NotIssued { .. }
            | Self::Loss(_)
            | Self::LossOfMember { .. }
            | Self::LossInCluster { .. }
            | Self::Damaged(_)
            | Self::DamageMet { .. }
            | Self::Outcast { .. }
            | Self::NotReady { .. }
            | Self::Told { .. }
            | Self::StopTooLong => "",
        }
    }
}

fn of_file(source: &io::Error) -> &'static str {
    match source.kind() {
        ErrorKind::NotFound => "Put it there, or correct the path in the configuration",
        ErrorKind::PermissionDenied => "Give the user that runs basculed access to it",
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            "Free some space or grow the disk: docs/runbooks/disk-full.md"
        }
        ErrorKind::ReadOnlyFilesystem => {
            "Mount the disk for writing; if the kernel changed it, its log names the disk's errors"
        }
        _ => "Look for errors of the disk in the kernel's log",
    }
}

fn of_socket(source: &io::Error) -> &'static str {
    match source.kind() {
        ErrorKind::AddrInUse => {
            "Another process listens there: stop it (`ss -ltnp` shows which it is), or set another port"
        }
        ErrorKind::AddrNotAvailable => "No interface of this machine has this address: correct it",
        ErrorKind::PermissionDenied => "Set a port above 1023, or allow the daemon's user to listen on this one",
        _ => "Correct the address, or see what the system has against it",
    }
}

fn of_disk(why: &str) -> &'static str {
    if space::is_full(why) {
        "Free some space or grow the disk: docs/runbooks/disk-full.md"
    } else {
        "Look for errors of the disk in the kernel's log. Delete nothing in the data folder: started again, the node recovers from its logs; \
         where it cannot, docs/runbooks/node-does-not-start.md says how to go on"
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::path::PathBuf;

    use bascule_model::ambient::TaskKind;
    use bascule_model::uid::GroupId;
    use bascule_replication::groups::ending::Cause;

    use super::*;
    use crate::ambient::Ended;

    fn file(kind: ErrorKind) -> Error {
        Error::File { verb: "read", path: PathBuf::from("/etc/bascule/pki/server.pem"), source: kind.into() }
    }

    fn socket(kind: ErrorKind) -> Error {
        Error::Socket { key: "listen.grpc", address: SocketAddr::from(([127, 0, 0, 1], 6470)), source: kind.into() }
    }

    #[test]
    fn each_error_says_what_happened_and_what_to_do() {
        let disk = |why: &str| Error::Disk { why: why.to_owned() };
        for (error, parts) in [
            (file(ErrorKind::NotFound), ["server.pem` could not be read", "correct the path"]),
            (file(ErrorKind::PermissionDenied), ["server.pem` could not be read", "Give the user"]),
            (socket(ErrorKind::AddrInUse), ["`listen.grpc`: `127.0.0.1:6470` cannot be listened on", "ss -ltnp"]),
            (socket(ErrorKind::AddrNotAvailable), ["`127.0.0.1:6470`", "No interface"]),
            (disk("IO error: No space left on device"), ["No space left", "disk-full.md"]),
            (disk("IO error: Input/output error"), ["Input/output error", "kernel's log"]),
            (Error::InUse { folder: "/data".into() }, ["`/data` is in use", "Stop the other process"]),
        ] {
            let line = error.explained();
            assert!(parts.iter().all(|part| line.contains(part)) && !line.contains('\n'), "{line}");
        }
    }

    #[test]
    fn what_ended_a_task_is_said_in_the_place_of_the_task() {
        let ended = |panicked| Error::Ended(Ended { kind: TaskKind::Leading, panicked });
        let full = || Some("No space left on device".to_owned());
        let stopped = Cause::Stopped { group: GroupId(3), why: "an unknown command".to_owned() };
        let outcast = Cause::Outcast("this node was removed".to_owned());
        for (error, failure, cause, panic, expected) in [
            (ended(false), full(), Some(&stopped), None, "No space left"),
            (ended(false), None, Some(&stopped), None, "shard-3 cannot go on here: an unknown command"),
            (ended(false), full(), Some(&outcast), None, "this node was removed"),
            (ended(true), None, None, Some("index out of bounds, at a.rs:1:1"), "a.rs:1:1"),
            (ended(false), None, None, None, "ended early"),
            (Error::StopTooLong, full(), None, None, "No space left"),
            (Error::StopTooLong, None, None, None, "limits.stop_ms"),
            // This one says itself what is wrong.
            (socket(ErrorKind::AddrInUse), full(), Some(&stopped), None, "127.0.0.1:6470"),
        ] {
            let line = error.because(failure, cause, panic).explained();
            assert!(line.contains(expected), "{line}, not {expected}");
        }
    }
}
