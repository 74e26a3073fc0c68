//! A network path with delay and packet loss: a network namespace of the benchmark's own, and `packet_relay.py` in it.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;

/// A connection to [`REMOTE`] passes through the relay and arrives here.
pub const LOCAL: &str = "127.18.0.1";
/// The address to connect to.
pub const REMOTE: &str = "127.18.0.2";
/// Set once the benchmark runs in its namespace.
const INSIDE_ENV: &str = "BASCULE_BENCH_IN_NAMESPACE";
/// The path's own rate is measured for this long, after as long for TCP to speed up.
const PROBE_SPAN: Duration = Duration::from_millis(1_500);

/// What the path does to packets.
#[derive(Clone, Copy, PartialEq)]
pub struct Conditions {
    /// The delay of a round trip.
    pub delay_ms: u64,
    /// The share of packets that are lost, in each direction.
    pub loss: f64,
}

/// Starts this program again in a new network namespace, unless it runs in one. An error says why it cannot.
pub fn enter_namespace() -> Outcome {
    if env::var_os(INSIDE_ENV).is_some() {
        return Ok(());
    }
    fs::OpenOptions::new().write(true).open("/dev/net/tun").context("cannot open /dev/net/tun")?;
    let tried = Command::new("unshare").args(["--net", "true"]).output().context("cannot run `unshare`")?;
    ensure!(tried.status.success(), "cannot create a network namespace; run the benchmark as root");
    let mut command = Command::new("unshare");
    command.arg("--net").arg(env::current_exe()?).args(env::args_os().skip(1)).env(INSIDE_ENV, "1");
    Err(command.exec()).context("cannot run `unshare`")
}

/// The kernel's algorithm, which decides what packet loss costs.
pub fn congestion_control() -> String {
    let name = fs::read_to_string("/proc/sys/net/ipv4/tcp_congestion_control");
    name.map_or_else(|_| "unknown".to_owned(), |name| name.trim().to_owned())
}

/// The running relay. It ends when this is dropped, which closes its input.
pub struct PacketRelay {
    child: Child,
    answers: BufReader<ChildStdout>,
}

impl PacketRelay {
    pub fn start() -> Outcome<Self> {
        let mut command = Command::new("python3");
        command.args(["-c", include_str!("packet_relay.py")]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().context("cannot run `python3`")?;
        let answers = BufReader::new(child.stdout.take().context("no output")?);
        let mut relay = Self { child, answers };
        relay.tell(Conditions { delay_ms: 0, loss: 0.0 })?;
        Ok(relay)
    }

    /// Changes the path, and returns the bytes per second that one TCP connection now carries over it.
    pub fn set(&mut self, conditions: Conditions) -> Outcome<f64> {
        self.tell(conditions)?;
        let listener = TcpListener::bind((LOCAL, 0))?;
        let mut sender = TcpStream::connect((REMOTE, listener.local_addr()?.port()))?;
        let mut receiver = listener.accept()?.0;
        // It ends when the receiver is closed.
        thread::spawn(move || io::copy(&mut io::repeat(0), &mut sender));
        let mut buffer = vec![0; 1 << 16];
        let mut read = || -> Outcome<f64> {
            let (began, mut bytes) = (Instant::now(), 0);
            while began.elapsed() < PROBE_SPAN {
                bytes += receiver.read(&mut buffer)?;
            }
            Ok(bytes as f64 / began.elapsed().as_secs_f64())
        };
        read()?;
        read()
    }

    fn tell(&mut self, conditions: Conditions) -> Outcome {
        let line = format!("{} {}\n", conditions.delay_ms, conditions.loss);
        self.child.stdin.as_mut().context("no input")?.write_all(line.as_bytes())?;
        let mut answer = String::new();
        self.answers.read_line(&mut answer)?;
        ensure!(answer == "ok\n", "the packet relay has ended");
        Ok(())
    }
}
