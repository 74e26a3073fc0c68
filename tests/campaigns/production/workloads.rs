//! The table of workloads. In the short form, three development builds must carry them on less than one core.

/// The accounts. The first is the cluster's own.
pub const ACCOUNTS: [&str; 3] = [bascule_tests::principals::ACCOUNT, "111111111111", "222222222222"];
/// The detail type of most events.
pub const GOOD: &str = "good";
/// The detail type of the events that a fault can make fail.
pub const BAD: &str = "bad";
/// One in this many events of [`Sender::Traffic`] is [`BAD`].
pub const BAD_ONE_IN: usize = 20;

/// A stream of events from one sender to one destination.
#[derive(Debug, Clone, Copy)]
pub struct Workload {
    /// The source of its events, and the name of all its resources.
    pub name: &'static str,
    /// An index into [`ACCOUNTS`].
    pub account: usize,
    /// What creates its events.
    pub sender: Sender,
    /// The average pause between two events.
    pub pause_ms: u64,
    /// Where its events must arrive.
    pub destination: Destination,
}

/// A shipped client, with its default settings and the addresses of all nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Package {
    /// The crate `bascule-api`.
    Rust,
    /// The program `bascule`.
    Cli,
    /// The package of this language, through its conformance driver.
    Driver(&'static str),
}

/// What creates events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sender {
    /// The harness's producers, one for each node.
    Traffic,
    /// A client that puts one event after the other.
    Client(Package),
    /// One application for each ordering key, which gives tokens and repeats a put until it has a reply.
    Keys,
    /// A new one-time schedule for each event.
    Schedules,
}

/// Where events arrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Destination {
    /// An HTTPS endpoint with a path for each detail type.
    Webhook,
    /// A NATS stream with a subject for each detail type. Only one workload can use it.
    Broker,
    /// A queue with one worker.
    Queue(Package),
    /// A queue from which a pipe sends to an HTTPS endpoint.
    Pipe,
}

/// All workloads. One whose driver is not installed is left out, and the report says so.
pub const WORKLOADS: &[Workload] = &[
    row("orders", 0, Sender::Traffic, 250, Destination::Webhook),
    row("invoices", 1, Sender::Traffic, 1_000, Destination::Webhook),
    row("clicks", 2, Sender::Traffic, 250, Destination::Broker),
    row("reminders", 1, Sender::Schedules, 2_000, Destination::Queue(Package::Rust)),
    // The tokens of these two must fit an account's reserved share of one shard group, which `greed` makes small.
    row("payments", 2, Sender::Keys, 750, Destination::Webhook),
    row("parcels", 0, Sender::Keys, 2_500, Destination::Queue(Package::Rust)),
    row("refunds", 1, Sender::Client(Package::Rust), 1_000, Destination::Pipe),
    client("rust", 0, Package::Rust, 1_000),
    client("cli", 2, Package::Cli, 2_000),
    client("python", 1, Package::Driver("python"), 1_000),
    client("go", 2, Package::Driver("go"), 1_000),
    client("java", 0, Package::Driver("java"), 1_000),
    client("typescript", 1, Package::Driver("typescript"), 1_000),
];

const fn row(name: &'static str, account: usize, sender: Sender, pause_ms: u64, destination: Destination) -> Workload {
    Workload { name, account, sender, pause_ms, destination }
}

/// A workload in which one client both puts and receives.
const fn client(name: &'static str, account: usize, package: Package, pause_ms: u64) -> Workload {
    row(name, account, Sender::Client(package), pause_ms, Destination::Queue(package))
}

impl Workload {
    /// The language whose driver it needs.
    pub const fn language(&self) -> Option<&'static str> {
        match (self.sender, self.destination) {
            (Sender::Client(Package::Driver(language)), _) | (_, Destination::Queue(Package::Driver(language))) => {
                Some(language)
            }
            _ => None,
        }
    }

    /// Whether its events pass a bus, and so have a rule and an archive.
    pub fn uses_bus(&self) -> bool {
        self.sender != Sender::Schedules
    }

    /// Whether its target is ordered.
    pub fn is_ordered(&self) -> bool {
        self.sender == Sender::Keys
    }

    /// The name of its queue.
    pub fn queue(&self) -> String {
        format!("{}{}", self.name, if self.is_ordered() { ".fifo" } else { "" })
    }

    /// Whether the campaign can slow its worker down, and watches its queue with an alarm.
    pub fn can_be_slow(&self) -> bool {
        self.uses_bus()
            && !self.is_ordered()
            && matches!(self.destination, Destination::Queue(Package::Rust | Package::Driver(_)))
    }
}
