//! The typed settings of a node, and validation across settings.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tracing::Level;

use bascule_egress::Egress;
use bascule_history::query::HistoryConfig;
use bascule_ingress::listener::TrustedProxies;
use bascule_keyring::recovery::RecoveryPublicKey;
use bascule_keyring::seal::Seal;
use bascule_model::arn::Scope;
use bascule_model::fault::Fault;
use bascule_model::name::AccountId;
use bascule_model::uid::NodeId;
use bascule_pki::token;
use bascule_replication::group::Timing;
use bascule_routing::put::SharedCapacities;
use bascule_storage::tables::Compression;
use bascule_targets::role_tokens::documents::check_url;

use crate::config::backup::BackupConfig;
use crate::config::console::ConsoleConfig;
use crate::config::forms::ScrubConfig;
use crate::config::layers::{ConfigValue, LayeredValues};
use crate::config::lending::{self, Borrowers};
use crate::config::otlp::OtlpConfig;
use crate::config::proxy::ProxyConfig;
use crate::config::reader::SettingsReader;
use crate::config::sandbox::{SandboxConfig, SandboxMode};
use crate::config::seal::SealConfig;
use crate::config::tls::TlsConfig;
use crate::config::{InvalidConfig, ValueSource, space};
use crate::limits::ZONE_LIMIT_CHARS;

/// The complete, validated configuration.
#[derive(Debug, Clone, PartialEq)]
pub struct Settings {
    /// `[node]`.
    pub node: NodeConfig,
    /// Development credentials for the AWS endpoint. Only `basculed dev` sets them; there is no configuration key.
    pub dev_access: Option<bascule_aws::DevAccess>,
    /// The folder of `basculed dev`.
    pub dev_folder: Option<PathBuf>,
    /// Whether `basculed dev` runs the CLI, for `--apply`.
    pub dev_runs_cli: bool,
    /// `[sandbox]`.
    pub sandbox: SandboxConfig,
    /// `[listen]`.
    pub listen: ListenConfig,
    /// `[listen] proxy_protocol_from`.
    pub proxies: TrustedProxies,
    /// `[console]`.
    pub console: ConsoleConfig,
    /// `[peers]`.
    pub peers: PeersConfig,
    /// `[tls]`.
    pub tls: TlsConfig,
    /// `[keys] root`: the root key file, outside the data folder.
    pub root_key: PathBuf,
    /// `[keys] folder`: the key files that all members share.
    pub key_folder: PathBuf,
    /// `[keys] providers`: the file that defines external key providers.
    pub key_providers: Option<PathBuf>,
    /// `[keys] recovery_public_key`.
    pub recovery_key: Option<RecoveryPublicKey>,
    /// `[seal]`.
    pub sealing: SealConfig,
    /// `[listen] admin_token_file`.
    pub admin_token_file: Option<PathBuf>,
    /// `[storage] compress_tables`: whether the encrypted rows are compressed on disk.
    pub compression: Compression,
    /// `[storage] row_memory_mib`, in bytes.
    pub row_memory_bytes: usize,
    /// `[storage]`: the rate and pause of the scrub.
    pub scrub: ScrubConfig,
    /// `[storage]`: the free space thresholds for warning, rejecting new events and pausing writes.
    pub space: space::SpaceThresholds,
    /// `[audit]`.
    pub audit: AuditConfig,
    /// `[history]`.
    pub history: HistoryConfig,
    /// `[backup]`.
    pub backup: BackupConfig,
    /// `[limits]`.
    pub limits: LimitsConfig,
    /// `[delivery]`.
    pub delivery: DeliveryConfig,
    /// `[proxy]`.
    pub proxy: Option<ProxyConfig>,
    /// `[kubernetes]`.
    pub kubernetes: Option<bascule_oidc::kubernetes::KubernetesApi>,
    /// `[log]`.
    pub log: LoggingConfig,
    /// `[otlp]`.
    pub otlp: OtlpConfig,
    /// `[raft]`.
    pub timing: Timing,
    /// `[raft] start_limit_ms`: how long groups may take to elect a leader at startup.
    pub start_limit: Duration,
}

impl Settings {
    /// Reads and writes the node's key files. It is closed until `trust::seal` has opened it.
    #[must_use]
    pub const fn seal(&self) -> &Seal {
        &self.tls.seal
    }
}

/// The `[node]` section.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeConfig {
    /// The data folder.
    pub data: PathBuf,
    /// The node id, which never changes.
    pub id: NodeId,
    /// The availability zone.
    pub zone: String,
    /// Partition, region and account of the cluster's ARNs; operators act in that account.
    pub scope: Scope,
    /// The number of shard groups that `init` creates.
    pub groups: u32,
}

/// The `[listen]` section.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListenConfig {
    /// The address of the gRPC API.
    pub grpc: SocketAddr,
    /// The address of the AWS endpoint, if enabled.
    pub aws: Option<SocketAddr>,
    /// The address of the web console, if enabled.
    pub console: Option<SocketAddr>,
    /// The address for peers. `None` in `dev` unless set explicitly.
    pub peer: Option<SocketAddr>,
    /// The address for linked regions, if enabled.
    pub region: Option<SocketAddr>,
    /// The address for health checks and metrics.
    pub admin: SocketAddr,
    /// Whether those metrics include the ones that name accounts, buses and rules.
    pub admin_bus_metrics: bool,
}

/// The `[peers]` section.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeersConfig {
    /// The `host:port` advertised to peers. `None` means the address that the listener binds to.
    pub address: Option<String>,
    /// Peer addresses that override those stored in the cluster.
    pub seeds: BTreeMap<NodeId, String>,
}

/// The `[audit]` section.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditConfig {
    /// The folder of the audit logs.
    pub dir: PathBuf,
    /// How long the management log keeps records.
    pub management_retention_ms: u64,
    /// How long the data log keeps records.
    pub data_retention_ms: u64,
    /// The maximum size of the data log.
    pub data_limit_bytes: u64,
    /// How often the heads of the logs are stored in the control group.
    pub anchor_interval: Duration,
    /// The longest wait of a start for the copies of a missing or damaged log.
    pub copy_wait_ms: u64,
}

/// The `[limits]` section.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LimitsConfig {
    /// Maximum concurrent connections.
    pub connections: usize,
    /// Maximum concurrent connections per client address.
    pub address_connections: usize,
    /// Maximum age of a connection.
    pub connection_age_ms: u64,
    /// Maximum concurrent calls.
    pub calls: usize,
    /// Rate limit for calls per certificate identity.
    pub principal_calls_per_second: u32,
    /// Rate limit for events per bus.
    pub bus_events_per_second: u32,
    /// The sizes of what the accounts share on the way of a put.
    pub shared: SharedCapacities,
    /// Timeout for a graceful shutdown.
    pub stop: Duration,
}

/// The `[delivery]` section.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveryConfig {
    /// Maximum deliveries per group that are in flight or whose outcome is not yet stored.
    pub max_unconfirmed: usize,
    /// Private address ranges in which targets are allowed.
    pub allow_private: Vec<String>,
    /// Those in which webhooks may be called without TLS.
    pub allow_http: Vec<String>,
    /// The accounts whose connections may use this node's AWS credentials.
    pub lend_aws_credentials: Borrowers,
    /// Additional CA certificates for verifying targets.
    pub roots: Option<PathBuf>,
    /// The URL of the issuer of role tokens.
    pub token_issuer: Option<String>,
    /// The directory for log target output. `None` means the daemon's log.
    pub log_folder: Option<PathBuf>,
    /// The file for the delivery logs of buses.
    pub log_file: Option<PathBuf>,
}

/// The `[log]` section.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoggingConfig {
    /// The minimum level to log.
    pub level: Level,
    /// The log format.
    pub format: LogFormat,
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// Text on a terminal, else JSON.
    Auto,
    /// One JSON object per line.
    Json,
    /// Human-readable text.
    Text,
}

/// Validates the merged values and builds the settings.
///
/// # Errors
/// Fails with [`InvalidConfig`], which lists every error.
pub fn build(values: LayeredValues) -> Result<Settings, InvalidConfig> {
    let mut reading = SettingsReader { values };
    let node = reading.node();
    let (sealing, recovery_key) = reading.sealing();
    let (mut tls, admin_token_file) = (reading.tls(&sealing), reading.maybe_path("listen.admin_token_file"));
    let (listen, proxies) = (reading.listen(tls.admin.is_some() && admin_token_file.is_some()), reading.proxies());
    let (peers, console) = (reading.peers(listen.peer), reading.console(listen.console));
    let root_key = reading.path("keys.root");
    let (key_folder, key_providers) = (reading.maybe_path("keys.folder"), reading.maybe_path("keys.providers"));
    let compression = match reading.values.take("storage.compress_tables") {
        Some((ConfigValue::Flag(false), _)) => Compression::Off,
        _ => Compression::On,
    };
    let row_memory_bytes = reading.size("storage.row_memory_mib").saturating_mul(1024 * 1024);
    let (scrub, space, history) = (reading.scrub(), reading.space(), reading.history());
    let data = node.as_ref().map(|node| node.data.as_path());
    let (audit, backup, limits) = (reading.audit(data), reading.backup(data), reading.limits());
    let (delivery, proxy, kubernetes) = (reading.delivery(), reading.proxy(), reading.kubernetes());
    (tls.signers.providers, tls.signers.proxy) = (key_providers.clone(), proxy.clone());
    let (log, sandbox) = (reading.log(), reading.sandbox());
    let (timing, otlp) = (reading.timing(), reading.otlp());
    let start_limit = Duration::from_millis(reading.count("raft.start_limit_ms"));
    if let Some(node) = &node {
        reading.require_outside("keys.root", &root_key, &node.data);
        key_folder.iter().for_each(|folder| reading.require_outside("keys.folder", folder, &node.data));
        reading.require_outside("tls.folder", &tls.folder, &node.data);
        for (name, path) in [("delivery.log_folder", &delivery.log_folder), ("delivery.log_file", &delivery.log_file)] {
            path.iter().for_each(|path| reading.require_outside(name, path, &node.data));
        }
    }
    match (node, reading.values.problems()) {
        (Some(node), problems) if problems.is_empty() => Ok(Settings {
            dev_access: None,
            dev_folder: None,
            dev_runs_cli: false,
            sandbox,
            node,
            listen,
            proxies,
            console,
            peers,
            tls,
            key_folder: key_folder.unwrap_or_else(|| root_key.with_file_name("managed")),
            key_providers,
            recovery_key,
            sealing,
            admin_token_file,
            root_key,
            compression,
            row_memory_bytes,
            scrub,
            space,
            audit,
            history,
            backup,
            limits,
            delivery,
            proxy,
            kubernetes,
            log,
            otlp,
            timing,
            start_limit,
        }),
        (_, problems) => Err(InvalidConfig(problems)),
    }
}

/// A valid partition and region, used to validate each part of a scope on its own.
const VALID_SCOPE: (&str, &str) = ("aws", "us-east-1");

impl SettingsReader {
    fn node(&mut self) -> Option<NodeConfig> {
        let data = self.path("node.data");
        let id = NodeId(self.count("node.id"));
        let zone = self.checked("node.zone", |text| {
            let plain = text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
            let fits = plain && text.len() <= ZONE_LIMIT_CHARS;
            fits.then(|| text.to_owned()).ok_or(format!("must match `[A-Za-z0-9._-]{{1,{ZONE_LIMIT_CHARS}}}`"))
        });
        let scope = self.scope();
        let groups = u32::try_from(self.count("node.groups")).unwrap_or(u32::MAX);
        Some(NodeConfig { data, id, zone: zone.unwrap_or_default(), scope: scope?, groups })
    }

    /// Validates account, partition and region separately so that each gets its own error. Returns `None` after an
    /// error.
    fn scope(&mut self) -> Option<Scope> {
        let account = self.checked("node.account", |text| AccountId::parse(text).map_err(reason));
        let any = account.unwrap_or_default();
        let partition =
            self.checked("node.partition", |text| parse_scope(text, VALID_SCOPE.1, any).map(|_| text.to_owned()));
        let region = self.checked("node.region", |text| parse_scope(VALID_SCOPE.0, text, any).map(|_| text.to_owned()));
        parse_scope(&partition?, &region?, account?).ok()
    }

    fn listen(&mut self, is_admin_protected: bool) -> ListenConfig {
        let grpc = self.address("listen.grpc");
        let peer = self.maybe_address("listen.peer");
        let (admin, source) = self.address("listen.admin");
        let exposed = matches!(self.values.take("listen.admin_exposed"), Some((ConfigValue::Flag(true), _)));
        if !exposed && !is_admin_protected && !admin.ip().is_loopback() {
            let text = format!(
                "`listen.admin` is `{admin}`, which is not a loopback address, and this listener has no \
                 authentication or no TLS; set `listen.admin_token_file` and `tls.admin_certificate`, or set \
                 `listen.admin_exposed = true` to allow it"
            );
            self.values.problem(source, text);
        }
        let (aws, region) = (self.maybe_address("listen.aws"), self.maybe_address("listen.region"));
        let admin_bus_metrics =
            matches!(self.values.take("listen.admin_bus_metrics"), Some((ConfigValue::Flag(true), _)));
        let console = self.maybe_address("listen.console");
        ListenConfig { grpc: grpc.0, aws, console, peer, region, admin, admin_bus_metrics }
    }

    fn limits(&mut self) -> LimitsConfig {
        LimitsConfig {
            connections: self.size("limits.connections"),
            address_connections: self.size("limits.address_connections"),
            connection_age_ms: self.count("limits.connection_age_ms"),
            calls: self.size("limits.calls"),
            principal_calls_per_second: self.rate("limits.principal_calls_per_second"),
            bus_events_per_second: self.rate("limits.bus_events_per_second"),
            shared: SharedCapacities {
                compiled_schemas_kib: self.count("limits.compiled_schemas_mib") * 1_024,
                deduplication_ids: self.rate("limits.deduplication_ids"),
            },
            stop: Duration::from_millis(self.count("limits.stop_ms")),
        }
    }

    fn proxies(&mut self) -> TrustedProxies {
        let (ranges, source) = self.texts("listen.proxy_protocol_from");
        TrustedProxies::parse(&ranges).unwrap_or_else(|why| {
            self.values.problem(source, format!("`listen.proxy_protocol_from`: {why}"));
            TrustedProxies::default()
        })
    }

    fn peers(&mut self, listen: Option<SocketAddr>) -> PeersConfig {
        let said = self.checked("peers.address", |text| match token::address_error(text) {
            None => Ok(text.to_owned()),
            Some(why) => Err(format!("must be `host:port`: {why}")),
        });
        if let Some(listen) = listen.filter(|listen| listen.ip().is_unspecified() && said.is_none()) {
            let text = format!(
                "`peers.address` must be set, because `listen.peer` is the wildcard address `{listen}`, which \
                 peers cannot connect to"
            );
            self.values.problem(ValueSource::Default, text);
        }
        let address = said.or_else(|| listen.filter(|listen| listen.port() != 0).map(|listen| listen.to_string()));
        let (texts, source) = self.texts("peers.seeds");
        let mut seeds = BTreeMap::new();
        for text in texts {
            match seed(&text) {
                Some((node, address)) if !seeds.contains_key(&node) => drop(seeds.insert(node, address)),
                Some((node, _)) => {
                    self.values.problem(source.clone(), format!("`peers.seeds` names node `{}` twice", node.0));
                }
                None => self.values.problem(source.clone(), format!("`peers.seeds`: `{text}` must be `N=host:port`")),
            }
        }
        PeersConfig { address, seeds }
    }

    fn delivery(&mut self) -> DeliveryConfig {
        let max_unconfirmed = self.size("delivery.max_unconfirmed_deliveries");
        let [allow_private, allow_http] = ["delivery.allow_private", "delivery.allow_http"].map(|key| {
            let (ranges, source) = self.texts(key);
            if let Err(error) = Egress::new(ranges.clone()) {
                self.values.problem(source, format!("`{key}`: {error}"));
            }
            ranges
        });
        let (roots, log_folder) = (self.maybe_path("delivery.roots"), self.maybe_path("delivery.log_folder"));
        let (accounts, source) = self.texts("delivery.lend_aws_credentials");
        let lend_aws_credentials = lending::parse(&accounts).unwrap_or_else(|error| {
            self.values.problem(source, format!("`delivery.lend_aws_credentials`: {error}"));
            Borrowers::new()
        });
        let token_issuer =
            self.checked("delivery.token_issuer", |url| check_url(url).map(|()| url.to_owned()).map_err(str::to_owned));
        let log_file = self.maybe_path("delivery.log_file");
        DeliveryConfig {
            max_unconfirmed,
            allow_private,
            allow_http,
            lend_aws_credentials,
            roots,
            token_issuer,
            log_folder,
            log_file,
        }
    }

    fn scrub(&mut self) -> ScrubConfig {
        let bytes_per_second = self.count("storage.scrub_mib_per_second") * 1024 * 1024;
        ScrubConfig { bytes_per_second, pause_ms: self.count("storage.scrub_pause_ms") }
    }

    fn space(&mut self) -> space::SpaceThresholds {
        let names = ["storage.warn_free", "storage.refuse_free", "storage.pause_free"];
        let [warn, refuse, pause] = names.map(|name| self.checked(name, space::SpaceThreshold::parse));
        // Check the order only if all three thresholds parsed; an invalid one already has an error.
        let sound = warn.is_some() && refuse.is_some() && pause.is_some();
        let (warn, refuse, pause) = (warn.unwrap_or_default(), refuse.unwrap_or_default(), pause.unwrap_or_default());
        let limits = space::SpaceThresholds { warn, refuse, pause };
        if let Some((less, more)) = limits.misordered().filter(|_| sound) {
            self.values.problem(ValueSource::Default, format!("`{less}` must not be more than `{more}`"));
        }
        limits
    }

    fn audit(&mut self, data: Option<&Path>) -> AuditConfig {
        const DAY_MS: u64 = 86_400_000;
        let default = data.map(|data| data.join("audit")).unwrap_or_default();
        let dir = self.maybe_path("audit.dir").filter(|dir| *dir != default);
        if let Some((dir, data)) = dir.as_deref().zip(data) {
            self.require_outside("audit.dir", dir, data);
            if data != dir && data.starts_with(dir) {
                let text = format!("`audit.dir` is `{}`, but must not contain the data folder", dir.display());
                self.values.problem(ValueSource::Default, text);
            }
        }
        AuditConfig {
            dir: dir.unwrap_or(default),
            management_retention_ms: self.count("audit.management_retention_days") * DAY_MS,
            data_retention_ms: self.count("audit.data_retention_days") * DAY_MS,
            data_limit_bytes: self.count("audit.data_max_mib") << 20,
            anchor_interval: Duration::from_secs(self.count("audit.anchor_interval_s")),
            copy_wait_ms: self.count("audit.copy_wait_s") * 1_000,
        }
    }

    fn sandbox(&mut self) -> SandboxConfig {
        SandboxConfig {
            mode: self.checked("sandbox.mode", |text| Ok(SandboxMode::named(text))).unwrap_or_default(),
            read_paths: self.paths("sandbox.read_paths"),
            write_paths: self.paths("sandbox.write_paths"),
        }
    }

    fn log(&mut self) -> LoggingConfig {
        let level = self.checked("log.level", |text| text.parse().map_err(|_| "is not a log level".to_owned()));
        let format = self.checked("log.format", |text| {
            Ok(match text {
                "json" => LogFormat::Json,
                "text" => LogFormat::Text,
                _ => LogFormat::Auto,
            })
        });
        LoggingConfig { level: level.unwrap_or(Level::INFO), format: format.unwrap_or(LogFormat::Auto) }
    }

    fn timing(&mut self) -> Timing {
        let heartbeat_ms = self.count("raft.heartbeat_ms");
        let election_min_ms = self.count("raft.election_min_ms");
        let election_max_ms = self.count("raft.election_max_ms");
        if heartbeat_ms >= election_min_ms || election_min_ms >= election_max_ms {
            let text = "`raft.heartbeat_ms` must be less than `raft.election_min_ms`, which must be less than \
                 `raft.election_max_ms`";
            self.values.problem(ValueSource::Default, text.to_owned());
        }
        Timing { heartbeat_ms, election_min_ms, election_max_ms }
    }
}

/// Parses `N=host:port`.
fn seed(text: &str) -> Option<(NodeId, String)> {
    let (node, address) = text.split_once('=')?;
    let node = NodeId(node.parse().ok().filter(|node| *node > 0)?);
    token::address_error(address).is_none().then(|| (node, address.to_owned()))
}

fn parse_scope(partition: &str, region: &str, account: AccountId) -> Result<Scope, String> {
    Scope::new(partition, region, account).map_err(reason)
}

/// Extracts the "must ..." part of a validation error.
fn reason(fault: Fault) -> String {
    match fault {
        Fault::Invalid { reason, .. } => reason.strip_prefix("it ").unwrap_or(&reason).to_owned(),
        other => other.to_string(),
    }
}
