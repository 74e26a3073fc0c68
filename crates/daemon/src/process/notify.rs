//! Sends ready, reloading and stopping notifications to systemd through `NOTIFY_SOCKET`.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::OnceLock;

/// The variable that names the socket.
const VARIABLE: &str = "NOTIFY_SOCKET";

/// Sends notifications to systemd. Does nothing if no socket is configured.
#[derive(Debug, Default)]
pub struct SystemdNotifier {
    to: Option<(UnixDatagram, SocketAddr)>,
}

impl SystemdNotifier {
    /// Sends nothing.
    pub const NONE: &'static Self = &Self { to: None };

    /// Returns the notifier of this process. The first call opens its socket.
    pub fn of_process() -> &'static Self {
        static NOTIFIER: OnceLock<SystemdNotifier> = OnceLock::new();
        NOTIFIER.get_or_init(|| Self::open(std::env::var_os(VARIABLE).as_deref()))
    }

    /// Opens the named socket. A leading `@` selects the abstract namespace.
    fn open(name: Option<&OsStr>) -> Self {
        let Some(name) = name.filter(|name| !name.is_empty()) else {
            return Self::default();
        };
        match open(name.as_bytes()) {
            Ok(to) => Self { to: Some(to) },
            Err(error) => {
                tracing::warn!(%error, "{VARIABLE} cannot be used");
                Self::default()
            }
        }
    }

    /// Reports that startup or a reload has finished.
    pub fn ready(&self) {
        self.send("READY=1\nSTATUS=serving");
    }

    /// Reports the start of a reload; call [`SystemdNotifier::ready`] when it is done. `now_us` is the monotonic time.
    pub fn reloading(&self, now_us: u64) {
        self.send(&format!("RELOADING=1\nMONOTONIC_USEC={now_us}\nSTATUS=reloading"));
    }

    /// Reports why the node is temporarily not serving. That ends the unit's start, because the machine's boot must not
    /// depend on other machines, a key provider or free space.
    pub fn waiting(&self, why: &str) {
        // A line break would begin another assignment.
        self.send(&format!("READY=1\nSTATUS={}", why.replace('\n', " ")));
    }

    /// Reports the start of shutdown.
    pub fn stopping(&self) {
        self.send("STOPPING=1\nSTATUS=stopping");
    }

    fn send(&self, text: &str) {
        if let Some((socket, address)) = &self.to
            && let Err(error) = socket.send_to_addr(text.as_bytes(), address)
        {
            tracing::warn!(%error, "cannot notify systemd");
        }
    }
}

fn open(name: &[u8]) -> io::Result<(UnixDatagram, SocketAddr)> {
    let address = match name.strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(OsStr::from_bytes(name))?,
    };
    let socket = UnixDatagram::unbound()?;
    // Do not block if the service manager is not reading.
    socket.set_nonblocking(true)?;
    Ok((socket, address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notifications_arrive_as_datagrams() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        let notify = SystemdNotifier::open(Some(path.as_os_str()));
        notify.waiting("a\nb");
        notify.ready();
        notify.reloading(17);
        notify.stopping();
        let mut heard = Vec::new();
        for _ in 0..4 {
            let mut buffer = [0; 128];
            let length = socket.recv(&mut buffer).unwrap();
            heard.push(String::from_utf8(buffer[..length].to_vec()).unwrap());
        }
        let begins = ["READY=1\nSTATUS=a b", "READY=1\n", "RELOADING=1\nMONOTONIC_USEC=17\n", "STOPPING=1\n"];
        assert!(heard.iter().zip(begins).all(|(text, begin)| text.starts_with(begin)), "{heard:?}");
        SystemdNotifier::open(None).ready();
    }
}
