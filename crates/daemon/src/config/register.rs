//! Defines every configuration key. The parser, the JSON Schema and the reference page all use this table.

use crate::config::keys::Applies::{Issue, Life, Reload};
use crate::config::keys::Key;
use crate::config::keys::Kind::{Address, Count, Flag, OneOf, Path, Paths, Text, Texts};
use crate::config::keys::Unsaid::{Is, Nothing, Refused};
use crate::limits::{
    ADDRESS_CONNECTIONS_DEFAULT_COUNT, BUS_EVENTS_DEFAULT_PER_SECOND, CALLS_DEFAULT_COUNT, CONNECTION_AGE_DEFAULT_MS,
    CONNECTION_AGE_LIMIT_MS, CONNECTIONS_DEFAULT_COUNT, GROUPS_LIMIT_COUNT, PRINCIPAL_CALLS_DEFAULT_PER_SECOND,
    STOP_DEFAULT_MS, UNCONFIRMED_LIMIT_DELIVERIES,
};

/// The sections and their descriptions, in the order of the example file.
pub const SECTIONS: &[(&str, &str)] = &[
    ("node", "The identity of the node and its cluster."),
    ("listen", "Listen addresses."),
    ("peers", "Addresses used between the nodes of the cluster."),
    ("tls", "Certificates and client authentication."),
    ("keys", "The root key for encryption at rest."),
    ("storage", "Compression and disk space thresholds."),
    ("limits", "Connection limits, rate limits and the shutdown timeout."),
    ("delivery", "Delivery of events to targets."),
    ("log", "Log level and format."),
    ("raft", "Raft timing."),
];

/// All configuration keys.
pub const KEYS: &[Key] = &[
    Key::new("node.data", Path, Is("/var/lib/bascule"))
        .about("The data folder. User data in it is encrypted. The root key and certificates must be kept outside it."),
    Key::new("node.id", Count(1, u64::MAX), Is("1"))
        .applies(Life)
        .about("The node id. It never changes: a node that has lost its disk must rejoin with a new id."),
    Key::new("node.zone", Text, Is("zone-1")).about(
        "The node's availability zone. Replicas are placed in different zones. 1 to 64 characters from `A-Z \
             a-z 0-9 . _ -`.",
    ),
    Key::new("node.region", Text, Refused)
        .applies(Life)
        .about("The region in all ARNs. Cannot be changed after `init`."),
    Key::new("node.account", Text, Refused)
        .applies(Life)
        .about("The 12-digit id of the management account, in which operators work. Cannot be changed after `init`."),
    Key::new("node.partition", Text, Is("aws"))
        .applies(Life)
        .about("The partition in all ARNs: `aws`, or a name that starts with `aws`. Cannot be changed after `init`."),
    Key::new("node.groups", Count(1, GROUPS_LIMIT_COUNT), Is("12"))
        .unit("groups")
        .applies(Life)
        .about("The number of shard groups that `init` creates. Cannot be changed later."),
    Key::new("listen.grpc", Address, Is("127.0.0.1:6470"))
        .about("The listen address of the gRPC API, which always uses mutual TLS. Port 0 picks a free port."),
    Key::new("listen.peer", Address, Is("127.0.0.1:6473")).about(
        "The listen address for peers and joining nodes. Peers authenticate with certificates from the \
         cluster CA. `basculed dev` opens this listener only if the key is set.",
    ),
    Key::new("listen.admin", Address, Is("127.0.0.1:6472"))
        .about("The listen address for `/healthz`, `/readyz` and `/metrics`. Uses plain HTTP without authentication."),
    Key::new("listen.admin_exposed", Flag, Is("false")).about("Allows `listen.admin` to be a non-loopback address."),
    Key::new("peers.address", Text, Nothing).about(
        "The `host:port` at which other nodes reach this node. Required if `listen.peer` is a wildcard \
         address such as `0.0.0.0`. Defaults to `listen.peer`.",
    ),
    Key::new("peers.seeds", Texts, Is("")).about(
        "Peer addresses, each as `N=host:port`, where N is the node id. They override the addresses that the \
         cluster has stored for those nodes.",
    ),
    Key::new("tls.folder", Path, Is("/etc/bascule/pki")).applies(Reload).about(
        "The certificate directory. `init` writes the cluster CA, the node, server and operator certificates, \
         and the CLI context file here. To renew its certificates automatically, the node needs \
         `authority.key` and write access. Changed certificate, key, CA and revocation list files are \
         reloaded automatically. A change of directory applies to clients on reload, and to peers after a \
         restart.",
    ),
    Key::new("tls.names", Texts, Is("localhost,127.0.0.1,::1")).applies(Issue).about(
        "The DNS names and IP addresses that `init` and `renew` put in the server certificate. Clients must \
         connect to one of them. The context file uses the first.",
    ),
    Key::new("tls.certificate", Path, Nothing).applies(Reload).about(
        "An externally issued server certificate chain in PEM format, leaf first. Requires `tls.key`, \
         `tls.authorities` and `tls.operators`. If set, `init` issues only the node certificate for peer \
         connections. Defaults to `server.pem` in `tls.folder`.",
    ),
    Key::new("tls.key", Path, Nothing).applies(Reload).about(
        "The server's private key in PEM format, with file mode 0600. Defaults to `server.key` in `tls.folder`.",
    ),
    Key::new("tls.authorities", Path, Nothing).applies(Reload).about(
        "The CA certificates used to verify clients, in PEM format. Defaults to `authority.pem` in `tls.folder`.",
    ),
    Key::new("tls.crls", Paths, Is("")).applies(Reload).about(
        "Certificate revocation lists in PEM format. If any are set, every non-root certificate must be \
         covered by a list, and no list may be expired. Revocations made with `bascule certificate revoke` do \
         not need a list here.",
    ),
    Key::new("tls.operators", Texts, Is("")).about(
        "Up to five SPIFFE ids for the first user, `administrator`. Used only when the cluster is \
         initialized; after that, manage users and permissions through the API. Defaults to \
         `spiffe://<cluster id>/operator`, for which `init` issues a certificate.",
    ),
    Key::new("keys.root", Path, Is("/etc/bascule/keys/root.key")).about(
        "The root key file. It must have mode 0600 and be outside the data folder. The data cannot be \
         decrypted without it, so back it up separately from the data.",
    ),
    Key::new("storage.compress_tables", Flag, Is("true")).about(
        "Compresses rows on disk with lz4, and with zstd in the last level. Encrypted values barely shrink, \
         but the data around them does.",
    ),
    Key::new("storage.warn_free", Text, Is("15%,20GiB")).about(
        "The node warns in its log, its metrics and `bascule cluster status` when free space on the data disk \
         falls below this threshold. Give a percentage (`10%`), a size (`5GiB`), or both, in which case the \
         smaller applies.",
    ),
    Key::new("storage.refuse_free", Text, Is("10%,5GiB")).about(
        "The node rejects new events with `STORAGE_FULL` when free space falls below this threshold, which \
         leaves space for deliveries, deletes and compaction. A shard group accepts events while a majority \
         of its nodes are above the threshold. Same format as `storage.warn_free`.",
    ),
    Key::new("storage.pause_free", Text, Is("5%,1GiB")).about(
        "The node keeps running but pauses all writes while free space is below this threshold. Same format \
         as `storage.warn_free`.",
    ),
    Key::new("limits.connections", Count(1, 1_000_000), Is(CONNECTIONS_DEFAULT_COUNT)).unit("connections").about(
        "The maximum number of concurrent gRPC connections. Further connections wait in the kernel's accept \
             queue.",
    ),
    Key::new("limits.address_connections", Count(1, 1_000_000), Is(ADDRESS_CONNECTIONS_DEFAULT_COUNT))
        .unit("connections")
        .about(
            "The maximum number of concurrent gRPC connections from one IPv4 address or IPv6 /64 network. \
             Further connections are closed immediately. Raise this if many clients connect through one \
             proxy.",
        ),
    Key::new("limits.connection_age_ms", Count(1_000, CONNECTION_AGE_LIMIT_MS), Is(CONNECTION_AGE_DEFAULT_MS))
        .unit("milliseconds")
        .about(
            "The maximum age of a connection. At this age, or shortly before the client's certificate \
             expires, the connection is drained: open calls complete, streams are asked to reconnect, and the \
             client opens a new connection.",
        ),
    Key::new("limits.calls", Count(1, 1_000_000), Is(CALLS_DEFAULT_COUNT))
        .unit("calls")
        .about("The maximum number of concurrent calls. Further calls are rejected as overloaded."),
    Key::new("limits.principal_calls_per_second", Count(1, 1_000_000), Is(PRINCIPAL_CALLS_DEFAULT_PER_SECOND))
        .unit("calls per second")
        .about(
            "The rate limit for calls from one certificate identity, including its sessions, on each node. \
             Further calls are throttled.",
        ),
    Key::new("limits.bus_events_per_second", Count(1, 10_000_000), Is(BUS_EVENTS_DEFAULT_PER_SECOND))
        .unit("events per second")
        .about("The rate limit for events put on one bus, on each node. Further events are throttled."),
    Key::new("limits.stop_ms", Count(1_000, 600_000), Is(STOP_DEFAULT_MS)).unit("milliseconds").about(
        "The timeout for a graceful shutdown. Open calls get 5/8 of it (a queue receive can wait for 20 s), \
         deliveries 2/8, and Raft groups 1/8.",
    ),
    Key::new("delivery.max_unconfirmed_deliveries", Count(1, UNCONFIRMED_LIMIT_DELIVERIES), Is("1024"))
        .unit("deliveries")
        .about(
            "The maximum number of deliveries per shard group that are in flight or whose outcome is not yet \
             stored. This many deliveries can be repeated after a crash.",
        ),
    Key::new("delivery.allow_private", Texts, Is("")).about(
        "Private address ranges in which targets are allowed, such as `10.0.0.0/8`. If empty, only public \
         addresses are allowed.",
    ),
    Key::new("delivery.roots", Path, Nothing)
        .about("A PEM bundle of CA certificates to trust when calling targets, in addition to the system's."),
    Key::new("delivery.log_folder", Path, Nothing).about(
        "The directory for log target output, outside the data folder. Each log group has one JSON Lines \
         file, which is reopened on SIGHUP. If unset, the lines go to the daemon's log.",
    ),
    Key::new("log.level", OneOf(&["error", "warn", "info", "debug", "trace"]), Is("info"))
        .applies(Reload)
        .about("The log level of Bascule's own messages. Third-party libraries log only warnings and errors."),
    Key::new("log.format", OneOf(&["auto", "json", "text"]), Is("auto"))
        .about("The log format. `auto` selects text if stderr is a terminal and JSON otherwise."),
    Key::new("raft.heartbeat_ms", Count(10, 60_000), Is("150"))
        .unit("milliseconds")
        .about("The interval between leader heartbeats. Must be less than `raft.election_min_ms`."),
    Key::new("raft.election_min_ms", Count(20, 120_000), Is("500")).unit("milliseconds").about(
        "The minimum time without a leader before a node starts an election. Must be less than \
             `raft.election_max_ms`.",
    ),
    Key::new("raft.election_max_ms", Count(30, 240_000), Is("900")).unit("milliseconds").about(
        "The maximum time without a leader before a node starts an election. Also the length of the leader lease.",
    ),
    Key::new("raft.start_limit_ms", Count(1_000, 3_600_000), Is("60000"))
        .unit("milliseconds")
        .about("How long each Raft group may take at startup to elect a leader and apply its log."),
];

/// Looks up a key by name.
pub fn find(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == name)
}

#[cfg(test)]
mod tests {
    use crate::config::keys::Kind;

    use super::*;

    #[test]
    fn names_are_sections_with_keys_and_stand_once() {
        for (at, key) in KEYS.iter().enumerate() {
            let (section, name) = key.parts();
            let word = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_lowercase() || b == b'_');
            assert!(word(section) && word(name) && !name.contains("__"), "{}", key.name);
            assert!(KEYS[at + 1..].iter().all(|other| other.name != key.name), "{} stands twice", key.name);
            assert!(SECTIONS.iter().any(|(known, _)| *known == section), "{section} is in no row");
        }
    }

    #[test]
    fn every_key_says_what_it_is_and_every_number_its_unit() {
        for key in KEYS {
            assert!(key.about.len() > 20 && key.about.ends_with('.'), "{}: `{}`", key.name, key.about);
            let counts = matches!(key.kind, Kind::Count(..)) && key.name != "node.id";
            assert_eq!(counts, !key.unit.is_empty(), "{}: `{}`", key.name, key.unit);
            assert_eq!(key.name.ends_with("_ms"), key.unit == "milliseconds", "{}", key.name);
        }
        for (section, about) in SECTIONS {
            assert!(about.ends_with('.') && KEYS.iter().any(|key| key.parts().0 == *section), "{section}");
        }
    }
}
