//! Simulates separate hosts with one network namespace per node, connected by a bridge.
//!
//! A cut sends packets to an unused MAC address, so both ends behave as if a cable had been pulled. Each namespace
//! disappears with its shell, even if the test is killed.

use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Mutex, OnceLock, PoisonError};

use anyhow::{Context as _, bail, ensure};
use tokio::sync::watch;

use super::relay::TcpRelay;
use super::{Cuts, Pair};
use crate::Outcome;

/// Set this variable to `relays` to disable network namespaces.
const WIRES_ENV: &str = "BASCULE_WIRES";

/// A shell in a network namespace of its own.
#[derive(Debug)]
struct Shell {
    child: Child,
    /// The shell's standard input and output.
    talk: Mutex<(ChildStdin, BufReader<ChildStdout>)>,
}

impl Shell {
    fn start() -> Outcome<Self> {
        let mut command = Command::new("unshare");
        command.args(["--net", "sh"]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        // A non-login root shell may not have the `sbin` folders in its PATH.
        let path = std::env::var("PATH").unwrap_or_default();
        let mut child = command.env("PATH", format!("{path}:/usr/sbin:/sbin")).spawn().context("`unshare`")?;
        let (input, output) = (child.stdin.take().context("no input")?, child.stdout.take().context("no output")?);
        let shell = Self { child, talk: Mutex::new((input, BufReader::new(output))) };
        // Nodes use loopback addresses so that no packet can leave the machine. Allow routing them over the bridge.
        shell.run(
            "ip link set lo up\nip address delete 127.0.0.1/8 dev lo\nip address add 127.0.0.1/32 dev lo\n\
             echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet",
        )?;
        Ok(shell)
    }

    fn run(&self, commands: &str) -> Outcome {
        let mut talk = self.talk.lock().unwrap_or_else(PoisonError::into_inner);
        let (input, output) = &mut *talk;
        writeln!(input, "(set -e\n{commands}\n) 2>&1; echo \"ended $?\"").context("the shell has ended")?;
        let mut said = String::new();
        while output.read_line(&mut said)? > 0 {
            match said.rsplit_once("ended ") {
                Some((_, "0\n")) => return Ok(()),
                Some((said, _)) => bail!("`{commands}` failed: {}", said.trim()),
                None => {}
            }
        }
        bail!("the shell ended at `{commands}`: {}", said.trim())
    }

    fn namespace(&self) -> PathBuf {
        PathBuf::from(format!("/proc/{}/ns/net", self.child.id()))
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns why network namespaces are unavailable, or `None` if they work.
pub(super) fn unavailable_reason() -> Option<&'static str> {
    static WHY_NOT: OnceLock<Option<String>> = OnceLock::new();
    let tried = || {
        ensure!(std::env::var_os(WIRES_ENV).is_none_or(|wires| wires != "relays"), "`{WIRES_ENV}` says so");
        Shell::start()?.run(
            "ip link add one type veth peer name two\nip link add three type bridge\n\
             nsenter --net=/proc/self/ns/net true",
        )
    };
    WHY_NOT.get_or_init(|| tried().err().map(|error| format!("{error:#}"))).as_deref()
}

/// Returns a node's peer address. `move_count` is how often the whole cluster has changed addresses.
pub(super) fn address(number: u64, move_count: u8, port: u16) -> SocketAddr {
    let [.., number] = number.to_be_bytes();
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 18, move_count, number)), port)
}

/// One node's namespace and its relay.
#[derive(Debug)]
pub(super) struct Host {
    number: u64,
    address: IpAddr,
    pub(super) relay: TcpRelay,
    shell: Shell,
}

/// The namespaces of all nodes.
#[derive(Debug)]
pub(super) struct Hosts {
    pub(super) hosts: Vec<Host>,
    /// The relay in the test's own namespace.
    pub(super) outside: TcpRelay,
    _switch: Shell,
    /// Always empty: links between the test and a node are never cut.
    pub(super) uncut: watch::Sender<Cuts>,
}

impl Hosts {
    /// Creates a namespace for each node, with its peer address.
    pub(super) fn between(nodes: &[(u64, SocketAddr)]) -> Outcome<Self> {
        let switch = Shell::start()?;
        switch.run("ip link add between type bridge\nip link set between up")?;
        let mut hosts = Vec::new();
        for (number, address) in nodes {
            let (shell, address) = (Shell::start()?, address.ip());
            let (process, own) = (shell.child.id(), mac_address(*number, true));
            switch.run(&format!(
                "ip link add port{number} type veth peer name wire address {own} netns {process}\n\
                 ip link set port{number} master between up"
            ))?;
            shell.run(&format!("ip address add {address}/24 dev wire\nip link set wire up"))?;
            let relay = TcpRelay::start(Some(&shell.namespace()))?;
            hosts.push(Host { number: *number, address, relay, shell });
        }
        let hosts =
            Self { hosts, outside: TcpRelay::start(None)?, _switch: switch, uncut: watch::channel(Cuts::new()).0 };
        let all = |from: &Host| hosts.hosts.iter().map(|to| (from.number, to.number)).collect::<Vec<Pair>>();
        hosts.set(&hosts.hosts.iter().flat_map(all).collect::<Vec<Pair>>(), true)?;
        Ok(hosts)
    }

    /// The namespace of a node's host.
    pub(super) fn namespace(&self, number: u64) -> Option<PathBuf> {
        self.hosts.iter().find(|host| host.number == number).map(|host| host.shell.namespace())
    }

    /// Restores or cuts the given links.
    pub(super) fn set(&self, ways: &[Pair], is_whole: bool) -> Outcome {
        for from in &self.hosts {
            let to = |to: &&Host| to.number != from.number && ways.contains(&(from.number, to.number));
            let neighbours = self.hosts.iter().filter(to).map(|to| {
                let (address, hardware) = (to.address, mac_address(to.number, is_whole));
                format!("ip neighbour replace {address} lladdr {hardware} nud permanent dev wire\n")
            });
            let commands: String = neighbours.collect();
            if !commands.is_empty() {
                from.shell.run(&commands)?;
            }
        }
        Ok(())
    }

    /// Forwards `address` from the test's namespace to the node's.
    pub(super) fn let_in(&self, number: u64, address: SocketAddr) -> Outcome {
        let host = self.hosts.iter().find(|host| host.number == number).context("there is no such host")?;
        let listener = self.outside.listen(address)?;
        host.relay.carry((0, number), listener, address, self.uncut.subscribe());
        Ok(())
    }

    /// Forwards `address` from every node's namespace to the test's.
    pub(super) fn let_out(&self, address: SocketAddr) -> Outcome {
        for host in &self.hosts {
            let listener = host.relay.listen(address)?;
            self.outside.carry((host.number, 0), listener, address, self.uncut.subscribe());
        }
        Ok(())
    }
}

/// Returns the node's MAC address, or an unused one if `is_there` is false.
fn mac_address(number: u64, is_there: bool) -> String {
    format!("02:00:00:00:{}:{number:02x}", if is_there { "00" } else { "ff" })
}
