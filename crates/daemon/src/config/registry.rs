//! Defines every configuration key. The parser, the JSON Schema and the reference page all use this table.

use bascule_replication::limits::LEASE_LIMIT_MS;
use bascule_statemachine::limits::SHARD_GROUPS_LIMIT_COUNT;

use crate::config::keys::ConfigKey;
use crate::config::keys::KeyDefault::{Required, Unset, Value};
use crate::config::keys::TakesEffect::{Issue, Never, Reload};
use crate::config::keys::ValueType::{Address, Count, Flag, OneOf, Path, Paths, Text, Texts};
use crate::config::otel_variables::LONGEST_TIMEOUT_MS;
use crate::limits::{
    ADDRESS_CONNECTIONS_DEFAULT_COUNT, BUS_EVENTS_DEFAULT_PER_SECOND, CALLS_DEFAULT_COUNT, CONNECTION_AGE_DEFAULT_MS,
    CONNECTION_AGE_LIMIT_MS, CONNECTIONS_DEFAULT_COUNT, DEDUPLICATION_IDS_DEFAULT_COUNT,
    PRINCIPAL_CALLS_DEFAULT_PER_SECOND, STOP_DEFAULT_MS, UNCONFIRMED_LIMIT_DELIVERIES,
};

/// The sections and their descriptions, in the order of the example file.
pub const SECTIONS: &[(&str, &str)] = &[
    ("node", "The identity of the node and its cluster."),
    ("listen", "Listen addresses."),
    ("console", "The web console, which `listen.console` turns on."),
    ("peers", "Addresses used between the nodes of the cluster."),
    ("tls", "Certificates and client authentication."),
    ("keys", "The root key and the providers of customer-managed keys."),
    ("seal", "Encryption of the node's key files."),
    ("storage", "Compression, memory and disk space thresholds."),
    ("audit", "The location and retention of the audit logs."),
    ("history", "The size and age of the history of events."),
    ("backup", "Backups that the cluster makes by itself. Use the same settings on all nodes."),
    ("limits", "Connection limits, rate limits and the shutdown timeout."),
    ("delivery", "Delivery of events to targets."),
    ("proxy", "An HTTP proxy for connections to outside services. `HTTPS_PROXY` and `NO_PROXY` are not read."),
    ("kubernetes", "The Kubernetes cluster that the node runs in, so that its pods can log in with their tokens."),
    ("sandbox", "Restrictions that the node places on itself at startup."),
    ("log", "Log level and format."),
    ("otlp", "Export of traces, metrics and logs to an OpenTelemetry collector. `OTEL_*` variables override the file."),
    ("raft", "Raft timing."),
];

const SAMPLERS: &[&str] = &[
    "always_on",
    "always_off",
    "traceidratio",
    "parentbased_always_on",
    "parentbased_always_off",
    "parentbased_traceidratio",
];

/// All configuration keys.
pub const KEYS: &[ConfigKey] = &[
    ConfigKey::new("node.data", Path, Value("/var/lib/bascule"))
        .about("The data folder. User data in it is encrypted. The root key and certificates must be kept outside it."),
    ConfigKey::new("node.id", Count(1, u64::MAX), Value("1"))
        .applies(Never)
        .about("The node id. It never changes: a node that has lost its disk must rejoin with a new id."),
    ConfigKey::new("node.zone", Text, Value("zone-1")).about(
        "The node's availability zone. Replicas are placed in different zones. 1 to 64 characters from `A-Z \
             a-z 0-9 . _ -`.",
    ),
    ConfigKey::new("node.region", Text, Required)
        .applies(Never)
        .about("The region in all ARNs. Cannot be changed after `init`."),
    ConfigKey::new("node.account", Text, Required)
        .applies(Never)
        .about("The 12-digit id of the management account, in which operators work. Cannot be changed after `init`."),
    ConfigKey::new("node.partition", Text, Value("aws"))
        .applies(Never)
        .about("The partition in all ARNs: `aws`, or a name that starts with `aws`. Cannot be changed after `init`."),
    ConfigKey::new("node.groups", Count(1, SHARD_GROUPS_LIMIT_COUNT as u64), Value("12"))
        .unit("groups")
        .applies(Never)
        .about("The number of shard groups that `init` creates. `bascule cluster grow` adds more; this setting then stays as it is."),
    ConfigKey::new("listen.grpc", Address, Value("127.0.0.1:6470"))
        .about("The listen address of the gRPC API, which always uses mutual TLS. Port 0 picks a free port."),
    ConfigKey::new("listen.aws", Address, Unset).about(
        "The listen address of the HTTPS endpoint for AWS SDKs and tools, usually on port 6471. If unset, \
         the endpoint is off.",
    ),
    ConfigKey::new("listen.console", Address, Unset).about(
        "The listen address of the web console, usually on port 6475. It uses plain HTTP on a loopback address, and \
         otherwise HTTPS. If unset, the console is off.",
    ),
    ConfigKey::new("listen.peer", Address, Value("127.0.0.1:6473")).about(
        "The listen address for peers and joining nodes. Peers authenticate with certificates from the \
         cluster CA. `basculed dev` opens this listener only if the key is set.",
    ),
    ConfigKey::new("listen.region", Address, Unset).about(
        "The listen address for linked regions, usually on port 6474. It trusts only the clusters of paired \
         acceptances. A region that only sends does not need it. If unset, the listener is off.",
    ),
    ConfigKey::new("listen.proxy_protocol_from", Texts, Value("")).about(
        "The addresses or ranges of load balancers that send the PROXY protocol, version 1 or 2, to `listen.grpc`, \
         `listen.aws`, `listen.console` and `listen.region`. A connection from them must start with its header, and \
         policies, audit records and limits then use the address in it. If the header names no client, as in a health \
         check, the load balancer's address counts. `bascule_connections_refused_total` counts invalid headers.",
    ),
    ConfigKey::new("listen.admin", Address, Value("127.0.0.1:6472")).about(
        "The listen address for `/healthz`, `/readyz` and `/metrics`. By default it uses plain HTTP \
         without authentication.",
    ),
    ConfigKey::new("listen.admin_token_file", Path, Unset).about(
        "A file with a bearer token of at least 32 characters. `listen.admin` then asks for it, except for health \
         checks and public keys. A changed file is reloaded automatically.",
    ),
    ConfigKey::new("listen.admin_exposed", Flag, Value("false"))
        .about("Allows `listen.admin` to be a non-loopback address without a token and TLS."),
    ConfigKey::new("listen.admin_bus_metrics", Flag, Value("true")).about(
        "Whether `/metrics` includes the metrics of accounts, buses, rules and queues, whose labels show their names \
         to anyone who can reach `listen.admin`. The API and OTLP have them either way.",
    ),
    ConfigKey::new("console.url", Text, Unset).about(
        "Where browsers reach this node's console, as `https://HOST[:PORT]`. Links and the OIDC redirect use it. The \
         default is the listener's address on loopback, and otherwise its port at the first of `tls.names`.",
    ),
    ConfigKey::new("console.oidc_issuer", Text, Unset).about(
        "The URL of the OpenID Connect provider with which people log in. It must be registered in the account of \
         each role. If unset, only links from `bascule console` log in.",
    ),
    ConfigKey::new("console.oidc_client_id", Text, Unset).about("The console's client id at that provider."),
    ConfigKey::new("console.oidc_client_secret_file", Path, Unset)
        .about("A file with the client secret, which is read at each login. A public client needs none."),
    ConfigKey::new("console.oidc_scopes", Texts, Value("")).about(
        "The scopes that the console asks for besides `openid`. If empty: `email`, and `groups` if the provider \
         offers that.",
    ),
    ConfigKey::new("console.oidc_roles", Texts, Value(""))
        .about("The ARNs of the roles that the login page offers. A role's trust policy decides who gets it."),
    ConfigKey::new("peers.address", Text, Unset).about(
        "The `host:port` at which other nodes reach this node. Required if `listen.peer` is a wildcard \
         address such as `0.0.0.0`. Defaults to `listen.peer`.",
    ),
    ConfigKey::new("peers.seeds", Texts, Value("")).about(
        "Peer addresses, each as `N=host:port`, where N is the node id. They override the addresses that the \
         cluster has stored for those nodes.",
    ),
    ConfigKey::new("tls.folder", Path, Value("/etc/bascule/pki")).applies(Reload).about(
        "The certificate directory. `init` writes the cluster CA, the node, server and operator certificates, \
         and the CLI context file here. To renew its certificates automatically, the node needs \
         `authority.key` and write access. Changed certificate, key, CA and revocation list files are \
         reloaded automatically. A change of directory applies to clients on reload, and to peers after a \
         restart.",
    ),
    ConfigKey::new("tls.names", Texts, Value("localhost,127.0.0.1,::1")).applies(Issue).about(
        "The DNS names and IP addresses that `init` and `renew` put in the server certificate. Clients must \
         connect to one of them. The context file uses the first.",
    ),
    ConfigKey::new("tls.certificate", Path, Unset).applies(Reload).about(
        "An externally issued server certificate chain in PEM format, leaf first. Requires `tls.key`. It does \
         not change who issues client certificates. Defaults to `server.pem` in `tls.folder`. `basculed issue` adds \
         this certificate's root CA to each client's `authority.pem`.",
    ),
    ConfigKey::new("tls.key", Path, Unset).applies(Reload).about(
        "The server's private key in PEM format, closed to other users. Defaults to `server.key` in `tls.folder`.",
    ),
    ConfigKey::new("tls.authorities", Path, Unset).applies(Reload).about(
        "The CA certificates used to verify clients, in PEM format. Defaults to `authority.pem` in `tls.folder`. \
         Another file requires `tls.operators`, and turns off `basculed issue`.",
    ),
    ConfigKey::new("tls.aws_certificate", Path, Unset).about(
        "A certificate chain for `listen.aws` alone, in PEM format. Changed files are reloaded automatically. \
         Defaults to the server certificate.",
    ),
    ConfigKey::new("tls.aws_key", Path, Unset).about("The private key of `tls.aws_certificate`."),
    ConfigKey::new("tls.console_certificate", Path, Unset).about(
        "A certificate chain for `listen.console` alone, in PEM format. Changed files are reloaded automatically. \
         Defaults to the server certificate.",
    ),
    ConfigKey::new("tls.console_key", Path, Unset).about("The private key of `tls.console_certificate`."),
    ConfigKey::new("tls.admin_certificate", Path, Unset).about(
        "A certificate chain for `listen.admin` alone, in PEM format. Changed files are reloaded automatically. \
         With it, only this machine may still use plain HTTP.",
    ),
    ConfigKey::new("tls.admin_key", Path, Unset).about("The private key of `tls.admin_certificate`."),
    ConfigKey::new("tls.crls", Paths, Value("")).applies(Reload).about(
        "Certificate revocation lists in PEM format. If any are set, every non-root certificate must be \
         covered by a list, and no list may be expired. Revocations made with `bascule certificate revoke` do \
         not need a list here.",
    ),
    ConfigKey::new("tls.operators", Texts, Value("")).about(
        "Up to five SPIFFE ids for the first user, `administrator`. Used only when the cluster is \
         initialized; after that, manage users and permissions through the API. Defaults to \
         `spiffe://<cluster id>/operator`, for which `init` issues a certificate.",
    ),
    ConfigKey::new("keys.root", Path, Value("/etc/bascule/keys/root.key")).about(
        "The root key file. It must be kept secret and be outside the data folder. The data cannot be \
         decrypted without it, so back it up separately from the data.",
    ),
    ConfigKey::new("keys.folder", Path, Unset).about(
        "The folder for keys of the `local` provider and other keys that nodes copy to each other. It must be \
         writable and outside the data folder. Defaults to `managed` next to `keys.root`. Nodes must not share it. \
         Under the packaged systemd unit, another location needs its own `ReadWritePaths=`.",
    ),
    ConfigKey::new("keys.providers", Path, Unset).about(
        "A TOML file that defines external key providers: AWS KMS, Vault Transit and PKCS#11. All nodes need the \
         same providers.",
    ),
    ConfigKey::new("keys.recovery_public_key", Text, Unset).about(
        "The public half of the recovery key, as `basculed recovery-key create` prints it. The private half then \
         opens this node's backups and sealed files. Give all nodes the same one.",
    ),
    ConfigKey::new("seal.provider", Text, Unset).about(
        "The name of a provider in `keys.providers` that seals the key files. A start waits for the provider. With \
         `accounts = []`, the provider serves only the seal. Each node creates a key there, labelled \
         `bascule-seal-ID`, and needs the same permissions as for customer-managed keys. Nodes can have different \
         seals. To get a new key, define the provider again under another name.",
    ),
    ConfigKey::new("seal.secret_file", Path, Unset).about(
        "In place of a provider: a file with at least 32 random characters, which systemd or Kubernetes supplies at \
         each start. The running node checks that it is still there. The commands `init`, `join`, `issue`, `renew`, `revoke`, `recover` and `doctor` need it too.",
    ),
    ConfigKey::new("seal.previous_secret_file", Path, Unset)
        .about("For one start with a new seal: the earlier secret or, if the earlier seal is lost, the recovery key."),
    ConfigKey::new("seal.remove", Flag, Value("false"))
        .about("Makes the next start store the key files in plain again."),
    ConfigKey::new("storage.compress_tables", Flag, Value("true")).about(
        "Compresses rows on disk with lz4. Encrypted values barely shrink, \
         but the data around them does.",
    ),
    ConfigKey::new("storage.row_memory_mib", Count(1, 4_096), Value("256")).unit("MiB").about(
        "The memory for recent events and messages that are in the Raft log but not yet in the table database. A \
         backlog beyond it moves to disk. Durability does not depend on it.",
    ),
    ConfigKey::new("storage.scrub_mib_per_second", Count(0, 1_024), Value("4")).unit("MiB per second").about(
        "How fast the scrub reads the node's files to find damage before the data is needed. 0 turns the scrub off. \
         The scrub skips the history of events and stored metrics. Damage there loses only those records.",
    ),
    ConfigKey::new("storage.scrub_pause_ms", Count(100, 2_592_000_000), Value("60000"))
        .unit("milliseconds")
        .about("The pause between two passes of the scrub."),
    ConfigKey::new("storage.warn_free", Text, Value("15%,20GiB")).about(
        "The node warns in its log, its metrics and `bascule cluster status` when free space on the data disk \
         falls below this threshold. Give a percentage (`10%`), a size (`5GiB`), or both, in which case the \
         smaller applies.",
    ),
    ConfigKey::new("storage.refuse_free", Text, Value("10%,5GiB")).about(
        "The node rejects new events with `STORAGE_FULL` when free space falls below this threshold, which \
         leaves space for deliveries, deletes and compaction. A shard group accepts events while a majority \
         of its nodes are above the threshold. Same format as `storage.warn_free`.",
    ),
    ConfigKey::new("storage.pause_free", Text, Value("5%,1GiB")).about(
        "The node keeps running but pauses all writes while free space is below this threshold. Same format \
         as `storage.warn_free`.",
    ),
    ConfigKey::new("audit.dir", Path, Unset).about(
        "The folder of this node's audit logs, which are encrypted. The thresholds in `[storage]` also apply to \
         its disk. Defaults to `audit` in the data folder; any other folder must be outside the data folder.",
    ),
    ConfigKey::new("audit.management_retention_days", Count(1, 36_500), Value("365"))
        .unit("days")
        .about("How long records of management calls and of all refused calls are kept."),
    ConfigKey::new("audit.data_retention_days", Count(1, 36_500), Value("30")).unit("days").about(
        "How long records of allowed puts, sends, receives and acknowledgements are kept, within \
         `audit.data_max_mib`.",
    ),
    ConfigKey::new("audit.data_max_mib", Count(1, 16_777_216), Value("2048")).unit("MiB").about(
        "The maximum size of the data log. Beyond it, the oldest records are deleted before their retention ends.",
    ),
    ConfigKey::new("audit.anchor_interval_s", Count(1, 86_400), Value("60"))
        .unit("seconds")
        .about("How often the node stores the heads of its audit logs in the control group, if they have grown."),
    ConfigKey::new("audit.copy_wait_s", Count(0, 604_800), Value("3600"))
        .unit("seconds")
        .about("The longest time that a start waits for nodes that may have a copy of a missing or damaged audit log."),
    ConfigKey::new("history.max_mib", Count(0, 65_536), Value("1024")).unit("MiB").about(
        "The maximum size of this node's history of events, which never takes more than 5% of the disk. Beyond it, the \
         oldest records are deleted. 0 turns the history off and deletes it.",
    ),
    ConfigKey::new("history.max_age", Text, Value("7d"))
        .about("How long the history keeps an event, from `1m` to `365d`. The units are `s`, `m`, `h` and `d`."),
    ConfigKey::new("history.payloads_per_second", Count(1, 1_000_000), Value("500")).unit("events").about(
        "For how many events of one bus this node's history keeps the content each second, at 2 KiB each on average. \
         Further events are recorded without it. A higher value costs throughput at full load.",
    ),
    ConfigKey::new("backup.location", Text, Unset).about(
        "Where the backups go: `s3://BUCKET/PREFIX`, or the absolute path of a folder that all nodes share. If unset, \
         the cluster makes none.",
    ),
    ConfigKey::new("backup.interval", Text, Value("1d"))
        .about("The time between two backups, from `2s` to `365d`. The units are `s`, `m`, `h` and `d`."),
    ConfigKey::new("backup.time", Text, Value("00:00"))
        .about("A time of day in UTC at which a backup begins, if the interval divides a day or is whole days."),
    ConfigKey::new("backup.keep", Count(2, 1_000), Value("7")).unit("backups").about("How many backups are kept."),
    ConfigKey::new("backup.endpoint", Text, Unset).about(
        "The URL of an S3-compatible server in place of AWS. `http://` is allowed only to private and loopback \
         addresses.",
    ),
    ConfigKey::new("backup.region", Text, Unset).about("The bucket's region. Defaults to `node.region`."),
    ConfigKey::new("backup.credentials_file", Path, Unset).about(
        "A file like `~/.aws/credentials` with the profile `default`, closed to other users. If unset, the `AWS_*` \
         variables must name a role.",
    ),
    ConfigKey::new("backup.ca_file", Path, Unset)
        .about("A PEM file with the only CAs that are trusted for the bucket's server, such as a private one."),
    ConfigKey::new("limits.connections", Count(1, 1_000_000), Value(CONNECTIONS_DEFAULT_COUNT))
        .unit("connections")
        .about(
            "The maximum number of connections to each API listener. Further connections wait in the kernel's accept \
             queue.",
        ),
    ConfigKey::new("limits.address_connections", Count(1, 1_000_000), Value(ADDRESS_CONNECTIONS_DEFAULT_COUNT))
        .unit("connections")
        .about(
            "The maximum number of connections to each API listener from one IPv4 address or IPv6 /64 network. \
             Further connections are closed immediately. Raise this if many clients connect through one \
             proxy.",
        ),
    ConfigKey::new("limits.connection_age_ms", Count(1_000, CONNECTION_AGE_LIMIT_MS), Value(CONNECTION_AGE_DEFAULT_MS))
        .unit("milliseconds")
        .about(
            "The maximum age of a connection. At this age, or shortly before the client's certificate \
             expires, the connection is drained: open calls complete, streams are asked to reconnect, and the \
             client opens a new connection.",
        ),
    ConfigKey::new("limits.calls", Count(1, 1_000_000), Value(CALLS_DEFAULT_COUNT))
        .unit("calls")
        .about("The maximum number of concurrent calls. Further calls are rejected as overloaded."),
    ConfigKey::new("limits.principal_calls_per_second", Count(1, 1_000_000), Value(PRINCIPAL_CALLS_DEFAULT_PER_SECOND))
        .unit("calls per second")
        .about(
            "The rate limit for calls from one certificate identity, including its sessions, on each node. \
             Further calls are throttled.",
        ),
    ConfigKey::new("limits.bus_events_per_second", Count(1, 10_000_000), Value(BUS_EVENTS_DEFAULT_PER_SECOND))
        .unit("events per second")
        .about("The rate limit for events put on one bus, on each node. Further events are throttled."),
    ConfigKey::new("limits.deduplication_ids", Count(1_000, 4_000_000_000), Value(DEDUPLICATION_IDS_DEFAULT_COUNT))
        .unit("ids")
        .about(
            "How many client tokens, and ids of FIFO messages, webhooks, partners' events and imported findings the \
             cluster keeps to recognize repeats. Each takes about 100 bytes on each replica's disk. Use the same value \
             on all nodes.",
        ),
    ConfigKey::new("limits.compiled_schemas_mib", Count(1, 1_048_576), Value("1024"))
        .unit("MiB")
        .about("The memory for compiled schemas. A schema that does not fit is compiled for each event."),
    ConfigKey::new("limits.stop_ms", Count(1_000, 600_000), Value(STOP_DEFAULT_MS)).unit("milliseconds").about(
        "The timeout for a graceful shutdown. Open calls get 5/8 of it (a queue receive can wait for 20 s), \
         deliveries 2/8, and Raft groups 1/8.",
    ),
    ConfigKey::new("delivery.max_unconfirmed_deliveries", Count(1, UNCONFIRMED_LIMIT_DELIVERIES), Value("1024"))
        .unit("deliveries")
        .about(
            "The maximum number of deliveries per shard group that are in flight or whose outcome is not yet \
             stored. This many deliveries can be repeated after a crash.",
        ),
    ConfigKey::new("delivery.allow_private", Texts, Value("")).about(
        "Private address ranges in which targets are allowed, such as `10.0.0.0/8`. If empty, only public \
         addresses are allowed. A range can be restricted, as in `10.1.0.0/16 account=111122223333 port=443`. \
         Both restrictions can be repeated, and `port=9092-9094` is a range. The account is the owner of the \
         connection or OIDC provider, and `account=*` means every account. With the cluster setting \
         `--isolate-accounts`, a range that names no account is only for the management account.",
    ),
    ConfigKey::new("delivery.allow_http", Texts, Value("")).about(
        "Private address ranges in which API destinations and OAuth servers may have `http://` URLs, in the form of \
         `delivery.allow_private`. Events and credentials then cross the network unencrypted. Set it on every node. \
         An address that `delivery.allow_private` keeps for other accounts stays closed, unless the range here names \
         the account.",
    ),
    ConfigKey::new("delivery.lend_aws_credentials", Texts, Value("")).about(
        "The accounts, by their 12 digits, whose connections may sign requests with this node's own AWS \
         credentials. With `111122223333 role=ARN`, the node assumes that role in AWS for the account. Without a role, \
         the account can do whatever the node can. Set it on every node.",
    ),
    ConfigKey::new("delivery.roots", Path, Unset)
        .about("A PEM bundle of CA certificates to trust when calling targets, in addition to the system's."),
    ConfigKey::new("delivery.token_issuer", Text, Unset).about(
        "The HTTPS URL at which the public keys of role tokens are published, and the `iss` of those tokens. It must \
         be the same on all nodes. If unset, no role tokens are issued.",
    ),
    ConfigKey::new("delivery.log_file", Path, Unset).about(
        "The JSON Lines file for the buses whose delivery log has the destination FILE. It must be outside the data \
         folder, and is reopened on SIGHUP. The sandbox lets the node write to its whole directory.",
    ),
    ConfigKey::new("delivery.log_folder", Path, Unset).about(
        "The directory for log target output, outside the data folder. Each log group has one JSON Lines \
         file, which is reopened on SIGHUP. It gets the events for missing groups, in plain text.",
    ),
    ConfigKey::new("proxy.url", Text, Unset).about(
        "The proxy, as `http://HOST:PORT`. Targets, AWS, key providers, OIDC providers, the OTLP collector and other \
         regions are reached through it with CONNECT. If unset, all connections are direct.",
    ),
    ConfigKey::new("proxy.login_file", Path, Unset)
        .about("A file with the line `USER:PASSWORD`, for HTTP Basic. It must be closed to other users."),
    ConfigKey::new("proxy.bypass", Texts, Value("10.0.0.0/8,100.64.0.0/10,172.16.0.0/12,192.168.0.0/16,fc00::/7"))
        .about("The domains, addresses and ranges that are called directly. A domain includes all names below it."),
    ConfigKey::new("proxy.names", Texts, Value("")).about(
        "The domains whose names the proxy gets and looks up. The node cannot check their addresses, so the proxy must. \
         For all other hosts, the proxy gets an address that the node has looked up and checked. \
         A destination without TLS always needs a checked address. The metadata services of EC2 and ECS are never \
         called through the proxy.",
    ),
    ConfigKey::new("kubernetes.api_url", Text, Unset).about(
        "The API server, usually `https://kubernetes.default.svc`. The node gets the keys of the cluster's own issuer \
         there, without the proxy or `delivery.allow_private`. If unset, that issuer is treated like any other.",
    ),
    ConfigKey::new("kubernetes.credentials", Path, Value("/var/run/secrets/kubernetes.io/serviceaccount"))
        .about("The folder with the files `token` and `ca.crt` of a service account. It needs no permission of its own."),
    ConfigKey::new("sandbox.mode", OneOf(&["standard", "strict", "off"]), Value("standard")).about(
        "`standard` restricts file writes with Landlock and system calls with seccomp, if the kernel has them. \
         `strict` also restricts reads, and refuses to start without both. It allows reading system folders, and the \
         folders of files that settings or `AWS_*` variables name.",
    ),
    ConfigKey::new("sandbox.read_paths", Paths, Value(""))
        .about("Further files and folders that the node may read in `strict` mode."),
    ConfigKey::new("sandbox.write_paths", Paths, Value("")).about(
        "Further files and folders that the node may read and write, such as those of a PKCS#11 module. Listing a Unix \
         socket allows all Unix sockets. The node can always write to `node.data`, `audit.dir`, `tls.folder`, \
         `keys.folder`, `delivery.log_folder`, `backup.location`, and the folders of `keys.root` and \
         `delivery.log_file`.",
    ),
    ConfigKey::new("log.level", OneOf(&["error", "warn", "info", "debug", "trace"]), Value("info"))
        .applies(Reload)
        .about("The log level of Bascule's own messages. Third-party libraries log only warnings and errors. \
                At `info` and `warn`, each kind of message is logged or exported at most 200 times in 10 seconds. \
                A warning counts the rest. Errors, log targets and delivery logs have no such limit."),
    ConfigKey::new("log.format", OneOf(&["auto", "json", "text"]), Value("auto"))
        .about("The log format. `auto` selects text if stderr is a terminal and JSON otherwise."),
    ConfigKey::new("otlp.endpoint", Text, Unset).about(
        "The collector's base URL, usually on port 4318 for HTTP and 4317 for gRPC. `http://` is allowed only to \
         private and loopback addresses. If unset, nothing is exported.",
    ),
    ConfigKey::new("otlp.protocol", OneOf(&["http/protobuf", "grpc"]), Value("http/protobuf"))
        .about("The transport of OTLP requests."),
    ConfigKey::new("otlp.signals", Texts, Value("traces,metrics,logs")).about("The signals that are exported."),
    ConfigKey::new("otlp.compression", OneOf(&["none", "gzip"]), Value("none"))
        .about("The compression of OTLP requests."),
    ConfigKey::new("otlp.timeout_ms", Count(1, LONGEST_TIMEOUT_MS), Value("10000"))
        .unit("milliseconds")
        .about("The timeout of one call to the collector."),
    ConfigKey::new("otlp.headers_file", Path, Unset)
        .about("A file with one `Name: value` header per line, such as an API key. It must be closed to other users."),
    ConfigKey::new("otlp.ca_file", Path, Unset).about(
        "The CA certificates that verify the collector, in PEM format. Defaults to the system's and \
         `delivery.roots`.",
    ),
    ConfigKey::new("otlp.client_certificate", Path, Unset)
        .about("The certificate chain that the node presents to the collector, in PEM format."),
    ConfigKey::new("otlp.client_key", Path, Unset)
        .about("The private key of that certificate, in PEM format, closed to other users."),
    ConfigKey::new("otlp.sampler", OneOf(SAMPLERS), Value("parentbased_always_on")).about(
        "Chooses the events that get spans. A parent-based sampler follows the producer's decision, if there is \
         one.",
    ),
    ConfigKey::new("otlp.sampler_arg", Text, Value("1"))
        .about("The share of traces that a `traceidratio` sampler keeps: a number from 0 to 1, in quotes."),
    ConfigKey::new("otlp.metrics_interval_ms", Count(100, 86_400_000), Value("60000"))
        .unit("milliseconds")
        .about("The interval between two exports of the metrics."),
    ConfigKey::new("otlp.resource_attributes", Texts, Value(""))
        .about("Attributes that describe the node, each as `key=value`, such as `service.name=events`."),
    ConfigKey::new("raft.heartbeat_ms", Count(10, 60_000), Value("150"))
        .unit("milliseconds")
        .about("The interval between leader heartbeats. Must be less than `raft.election_min_ms`."),
    ConfigKey::new("raft.election_min_ms", Count(20, 120_000), Value("500")).unit("milliseconds").about(
        "The minimum time without a leader before a node starts an election. Must be less than \
             `raft.election_max_ms`.",
    ),
    ConfigKey::new("raft.election_max_ms", Count(30, LEASE_LIMIT_MS), Value("900")).unit("milliseconds").about(
        "The maximum time without a leader before a node starts an election. Also the length of the leader lease.",
    ),
    ConfigKey::new("raft.start_limit_ms", Count(1_000, 3_600_000), Value("60000"))
        .unit("milliseconds")
        .about("How long each Raft group may take at startup to elect a leader and apply its log."),
];

/// Looks up a key by name.
pub fn find(name: &str) -> Option<&'static ConfigKey> {
    KEYS.iter().find(|key| key.name == name)
}

#[cfg(test)]
mod tests {
    use crate::config::keys::ValueType;

    use super::*;

    #[test]
    fn key_names_have_a_section_and_are_unique() {
        for (at, key) in KEYS.iter().enumerate() {
            let (section, name) = key.parts();
            let word = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_lowercase() || b == b'_');
            assert!(word(section) && word(name) && !name.contains("__"), "{}", key.name);
            assert!(KEYS[at + 1..].iter().all(|other| other.name != key.name), "{} stands twice", key.name);
            assert!(SECTIONS.iter().any(|(known, _)| *known == section), "{section} is in no row");
        }
    }

    #[test]
    fn every_key_has_a_description_and_every_number_a_unit() {
        for key in KEYS {
            assert!(key.about.len() > 20 && key.about.ends_with('.'), "{}: `{}`", key.name, key.about);
            let counts = matches!(key.kind, ValueType::Count(..)) && key.name != "node.id";
            assert_eq!(counts, !key.unit.is_empty(), "{}: `{}`", key.name, key.unit);
            assert_eq!(key.name.ends_with("_ms"), key.unit == "milliseconds", "{}", key.name);
        }
        for (section, about) in SECTIONS {
            assert!(about.ends_with('.') && KEYS.iter().any(|key| key.parts().0 == *section), "{section}");
        }
    }
}
