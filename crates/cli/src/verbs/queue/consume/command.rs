//! Runs the command of `queue consume` for one message. On request, the end of its stderr is kept.

use std::env;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::signal::unix::{SignalKind, signal};

use bascule_api::v1::QueueMessage;

use crate::verbs::streaming::{AsyncOutput, async_output, write_flushed};

/// How much of an error the cluster keeps. It would cut off the end, which says most.
const ERROR_MAX_BYTES: usize = 1_024;
/// The size of one read, and how much of the end is kept.
const CHUNK_BYTES: usize = 8_192;
/// The most that a pipe holds on Linux. Whatever comes beyond that after the exit is from other processes.
const PIPE_MAX_BYTES: u64 = 1 << 20;
const RESULT_VARIABLE: &str = "BASCULE_RESULT_FILE";

/// A command that has exited.
pub(super) struct Ended {
    pub(super) status: ExitStatus,
    stderr_end: Vec<u8>,
    /// Its stderr, if a process that it left behind still has that open.
    pub(super) open_stderr: Option<OwnedFd>,
}

impl Ended {
    /// The exit status, and as much of the end of stderr as a message keeps.
    pub(super) fn describe(&self) -> String {
        let (status, text) = (self.status, String::from_utf8_lossy(&self.stderr_end));
        let (start, text) = (format!("{status}; stderr: "), text.trim());
        match (start.len() + text.len()).saturating_sub(ERROR_MAX_BYTES) {
            _ if text.is_empty() => status.to_string(),
            0 => start + text,
            excess => format!("{start}…{}", &text[text.ceil_char_boundary(excess + '…'.len_utf8())..]),
        }
    }
}

pub(super) fn may_be_executable(program: &Path) -> bool {
    let is_executable = |file: &Path| file.metadata().is_ok_and(|it| it.is_file() && it.mode() & 0o111 != 0);
    if program.components().count() > 1 {
        return is_executable(program);
    }
    env::var_os("PATH").is_none_or(|path| env::split_paths(&path).any(|folder| is_executable(&folder.join(program))))
}

/// How many files this process may have open, if there is a limit. The standard library cannot tell.
pub(super) fn open_files_limit() -> Option<u32> {
    let said = Command::new("sh").args(["-c", "ulimit -n"]).output().ok()?;
    String::from_utf8_lossy(&said.stdout).trim().parse().ok()
}

/// A command that is killed, with the processes that it started, if it still runs when this is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        if matches!(self.0.try_wait(), Ok(None)) {
            // The standard library cannot signal a process group.
            let _ = Command::new("sh").args(["-c", &format!("kill -s KILL -- -{}", self.0.id())]).status();
            let _ = self.0.kill();
        }
    }
}

/// Copies a command's stderr to that of this process.
struct Relay {
    from: pipe::Receiver,
    to: AsyncOutput,
    end: Vec<u8>,
}

impl Relay {
    fn new(from: OwnedFd) -> io::Result<Self> {
        Ok(Self {
            from: pipe::Receiver::from_owned_fd(from)?,
            to: async_output(io::stderr().as_fd())?,
            end: Vec::new(),
        })
    }

    /// Returns nothing at the end. It is cancel-safe.
    async fn read(&mut self) -> Vec<u8> {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let _ = self.from.read_buf(&mut chunk).await;
        chunk
    }

    async fn pass(&mut self, chunk: &[u8]) {
        keep_end(&mut self.end, chunk);
        // A broken stderr is no reason to fail the message.
        let _ = write_flushed(&mut self.to, chunk).await;
    }

    /// Takes what the command wrote before it exited. Waiting for the end of the pipe would also wait for its children.
    async fn finish(self, status: ExitStatus) -> Ended {
        let Self { from, mut to, mut end } = self;
        let (mut rest, mut open_stderr) = (Vec::new(), None);
        // Tokio may not have noticed yet that the pipe is readable, so this asks the system.
        if let Ok(file) = from.into_nonblocking_fd().map(File::from) {
            let has_ended =
                (&file).take(PIPE_MAX_BYTES).read_to_end(&mut rest).is_ok_and(|n| (n as u64) < PIPE_MAX_BYTES);
            open_stderr = (!has_ended).then(|| file.into());
        }
        if !rest.is_empty() {
            keep_end(&mut end, &rest);
            let _ = write_flushed(&mut to, &rest).await;
        }
        Ended { status, stderr_end: end, open_stderr }
    }
}

fn keep_end(end: &mut Vec<u8>, chunk: &[u8]) {
    end.extend_from_slice(chunk);
    end.drain(..end.len().saturating_sub(CHUNK_BYTES));
}

/// Passes on what the processes that a command left behind write. Closing the pipe would kill them with SIGPIPE.
pub(super) async fn relay_rest(stderr: OwnedFd) {
    let Ok(mut relay) = Relay::new(stderr) else { return };
    loop {
        let chunk = relay.read().await;
        if chunk.is_empty() {
            return;
        }
        relay.pass(&chunk).await;
    }
}

pub(super) async fn run(
    words: &[OsString],
    message: &QueueMessage,
    result_file: Option<&Path>,
    keeps_stderr: bool,
) -> io::Result<Ended> {
    let (program, arguments) = words.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let mut exits = signal(SignalKind::child())?;
    let mut running = Command::new(program)
        .args(arguments)
        .env("BASCULE_MESSAGE_ID", &message.message_id)
        .env("BASCULE_MESSAGE_GROUP_ID", message.message_group_id.replace('\0', ""))
        .env("BASCULE_RECEIVE_COUNT", message.receive_count.to_string())
        .env("BASCULE_EVENT_ID", &message.event_id)
        // Without a file, the variable is empty. Writing to it then fails, and so does the command.
        .env(RESULT_VARIABLE, result_file.unwrap_or(Path::new("")))
        .stdin(Stdio::piped())
        .stderr(if keeps_stderr { Stdio::piped() } else { Stdio::inherit() })
        // Otherwise Ctrl-C in a terminal would also interrupt the command.
        .process_group(0)
        .spawn()
        .map(Running)?;
    let mut stdin = pipe::Sender::from_owned_fd(running.0.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?.into())?;
    let relay = running.0.stderr.take().map(|stderr| Relay::new(stderr.into())).transpose()?;
    let feed = async move {
        // A command need not read its input.
        let _ = stdin.write_all(message.body.as_bytes()).await;
        drop(stdin);
        std::future::pending().await
    };
    let wait = async {
        let Some(mut relay) = relay else {
            loop {
                if let Some(status) = running.0.try_wait()? {
                    return Ok(Ended { status, stderr_end: Vec::new(), open_stderr: None });
                }
                exits.recv().await;
            }
        };
        let mut is_open = true;
        loop {
            if let Some(status) = running.0.try_wait()? {
                return Ok(relay.finish(status).await);
            }
            tokio::select! {
                _ = exits.recv() => {}
                chunk = relay.read(), if is_open => match chunk.is_empty() {
                    true => is_open = false,
                    false => relay.pass(&chunk).await,
                },
            }
        }
    };
    tokio::select! {
        ended = wait => ended,
        never = feed => never,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn the_error_is_the_status_and_the_end_of_stderr() {
        let start = "exit status: 3; stderr: ";
        let room = ERROR_MAX_BYTES - start.len();
        for (stderr, expected) in [
            (" \n".to_owned(), "exit status: 3".to_owned()),
            ("one\ntwo\n".to_owned(), format!("{start}one\ntwo")),
            ("x".repeat(room), format!("{start}{}", "x".repeat(room))),
            (format!("{}end", "😀".repeat(9_999)), format!("{start}…{}end", "😀".repeat((room - "…end".len()) / 4))),
        ] {
            let mut stderr_end = Vec::new();
            stderr.as_bytes().chunks(1_001).for_each(|chunk| keep_end(&mut stderr_end, chunk));
            assert!(stderr_end.len() <= CHUNK_BYTES);
            assert_eq!(
                Ended { status: ExitStatus::from_raw(3 << 8), stderr_end, open_stderr: None }.describe(),
                expected
            );
        }
    }
}
