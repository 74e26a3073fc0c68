//! `bascule queue consume`: runs a command for each message, and deletes the message if the command succeeds.

use std::cell::Cell;
use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;
use std::{env, io};

use clap::Args;
use tokio::io::AsyncWriteExt;
use tokio::net::unix::pipe;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, mpsc};

use bascule_api::client::consumer::{ConsumeOptions, ConsumeSummary};
use bascule_api::limits::{DRAIN_DEFAULT_S, EXTENSION_DEFAULT_S};
use bascule_api::v1::QueueMessage;
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::limits::VISIBILITY_MAX_SECONDS;
use bascule_cli_io::output::CommandOutput;

use crate::verbs::queue::printer::MessagePrinter;
use crate::verbs::queue::subscribe::failed;
use crate::verbs::streaming::InterruptListener;
use crate::verbs::{CliContext, CliOutcome};

/// How many warnings wait for a blocked stderr. Further ones are dropped.
const WARNINGS_MAX_COUNT: usize = 1_000;

/// The options of `queue consume`.
#[derive(Debug, Args)]
pub struct Consume {
    /// Name or ARN
    name: String,
    /// How many commands run at once, 1 to 1,000
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    concurrency: u32,
    /// Exit after this many messages [default: run until Ctrl-C or SIGTERM]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// How long a message is hidden at first, 1 to 43,200 seconds [default: the queue's setting]
    #[arg(long, value_name = "SECONDS",
        value_parser = clap::value_parser!(u32).range(1..=i64::from(VISIBILITY_MAX_SECONDS)))]
    visibility_timeout: Option<u32>,
    /// How long a message is kept hidden while its command runs
    #[arg(long, value_name = "SECONDS", default_value_t = EXTENSION_DEFAULT_S)]
    max_extension: u64,
    /// How long running commands may take after a signal
    #[arg(long, value_name = "SECONDS", default_value_t = DRAIN_DEFAULT_S)]
    drain_timeout: u64,
    /// The program and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    program: Vec<OsString>,
}

/// Consumes a queue.
///
/// # Errors
/// Fails if the subscription cannot start, or is refused later.
pub async fn consume(consume: Consume, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let (mut signals, mut page) = (InterruptListener::install(), MessagePrinter::new(ctx, false));
    let (stop, (warnings, mut warned)) = (Notify::new(), mpsc::channel::<String>(WARNINGS_MAX_COUNT));
    let print = async {
        while let Some(text) = warned.recv().await {
            page.warn(&text).await;
        }
    };
    let second_signal = async {
        signals.wait().await;
        stop.notify_one();
        signals.wait().await;
    };
    let exit = tokio::select! {
        exit = work(&consume, &client, &stop, &warnings) => exit,
        () = second_signal => Ok(Exit::Negative),
        () = print => Ok(Exit::Negative),
    };
    page.limit_blocking();
    while let Ok(text) = warned.try_recv() {
        page.warn(&text).await;
    }
    Ok(CliOutcome { exit: exit?, ..CliOutcome::done(CommandOutput::already_streamed()) })
}

async fn work(
    consume: &Consume,
    client: &ApiClient,
    stop: &Notify,
    warnings: &mpsc::Sender<String>,
) -> Result<Exit, Error> {
    // Finding this out with a message would count as one of its receives.
    if !consume.program.first().is_some_and(|program| may_be_executable(Path::new(program))) {
        let text = "cannot run the command: there is no such executable file; check the first word after `--`";
        let _ = warnings.try_send(text.to_owned());
        return Ok(Exit::Usage);
    }
    let options = ConsumeOptions {
        concurrency: consume.concurrency,
        visibility_timeout: consume.visibility_timeout,
        max_extension: Duration::from_secs(consume.max_extension),
        drain_timeout: Duration::from_secs(consume.drain_timeout),
        max_messages: consume.count,
        warnings: Some(warnings.clone()),
    };
    let cannot_run = &Cell::new(false);
    let handler = |message: QueueMessage| async move {
        let text = match run(&consume.program, &message).await {
            Ok(status) if status.success() => return Ok(()),
            Ok(status) => {
                format!("message `{}` stays in the queue: the command failed with {status}", message.message_id)
            }
            // Every further message would fail too, and come closer to the dead-letter queue.
            Err(error) => {
                cannot_run.set(true);
                stop.notify_one();
                format!("stopping: cannot run the command: {error}; check the first word after `--`")
            }
        };
        let _ = warnings.try_send(text);
        Err(())
    };
    let summary = match client.pool()? {
        Some(pool) => pool.consume(&consume.name, options, handler, stop.notified()).await,
        None => client.session.consume(&consume.name, options, handler, stop.notified()).await,
    };
    let ConsumeSummary { deleted_count, failed_count, undeleted_count, abandoned_count } = summary.map_err(failed)?;
    let _ = warnings.try_send(format!(
        "{deleted_count} deleted, {failed_count} failed, {undeleted_count} not deleted, {abandoned_count} unfinished"
    ));
    let has_failed = abandoned_count > 0 || (consume.count.is_some() && failed_count + undeleted_count > 0);
    Ok(match (cannot_run.get(), has_failed) {
        (true, _) => Exit::Usage,
        (false, true) => Exit::Negative,
        (false, false) => Exit::Done,
    })
}

fn may_be_executable(program: &Path) -> bool {
    let is_executable = |file: &Path| file.metadata().is_ok_and(|it| it.is_file() && it.mode() & 0o111 != 0);
    if program.components().count() > 1 {
        return is_executable(program);
    }
    env::var_os("PATH").is_none_or(|path| env::split_paths(&path).any(|folder| is_executable(&folder.join(program))))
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

async fn run(words: &[OsString], message: &QueueMessage) -> io::Result<ExitStatus> {
    let (program, arguments) = words.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let mut exits = signal(SignalKind::child())?;
    let mut running = Command::new(program)
        .args(arguments)
        .env("BASCULE_MESSAGE_ID", &message.message_id)
        .env("BASCULE_MESSAGE_GROUP_ID", message.message_group_id.replace('\0', ""))
        .env("BASCULE_RECEIVE_COUNT", message.receive_count.to_string())
        .stdin(Stdio::piped())
        // Otherwise Ctrl-C in a terminal would also interrupt the command.
        .process_group(0)
        .spawn()
        .map(Running)?;
    let mut stdin = pipe::Sender::from_owned_fd(running.0.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?.into())?;
    let feed = async move {
        // A command need not read its input.
        let _ = stdin.write_all(message.body.as_bytes()).await;
        drop(stdin);
        std::future::pending().await
    };
    let wait = async {
        loop {
            if let Some(status) = running.0.try_wait()? {
                return Ok(status);
            }
            exits.recv().await;
        }
    };
    tokio::select! {
        status = wait => status,
        never = feed => never,
    }
}
