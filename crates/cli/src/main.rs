//! `bascule`: the CLI for operators and developers, built on the public API.
//!
//! In: arguments, a context file, the files that arguments name, stdin.
//! Out: results on stdout, errors on stderr, and an exit code.
//! Never: prompts, takes a secret as an argument, leaks a secret in output, or uses colour by default outside a
//! terminal.

use std::ffi::OsString;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::process::ExitCode;
use std::sync::Arc;

use tokio::runtime;

use bascule_cli_io::client::ClientConnector;
use bascule_cli_io::context::EnvLookup;
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::{ErrorReport, Exit, explain};
use bascule_cli_io::inputs::Inputs;
use bascule_cli_io::session::IdentitySource;
use bascule_cli_io::{entropy, output};

use crate::args::{CliArgs, OutputOptions};
use crate::verbs::streaming::{InterruptListener, async_output, write_flushed};
use crate::verbs::{CliContext, CliOutcome};

mod args;
mod entries;
mod verbs;

fn main() -> ExitCode {
    let runtime = match runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            let _ = writeln!(io::stderr(), "error: cannot start the command: {error}");
            return ExitCode::from(Exit::Usage as u8);
        }
    };
    let exit = runtime.block_on(run());
    // Do not wait for a write that is blocked on a full pipe.
    runtime.shutdown_background();
    ExitCode::from(exit as u8)
}

async fn run() -> Exit {
    let words: Vec<OsString> = std::env::args_os().collect();
    let output_options = args::scan_output_options(&words);
    let said = match args::parse(words, output_options.color) {
        Ok(arguments) => Box::pin(run_command(arguments)).await,
        Err(error) => print_usage(&error, output_options),
    };
    said.unwrap_or_else(|error| {
        let report = explain(&Error::Output(error));
        // If stderr is broken too, only the exit code can report the error.
        let _ = report.write(output_options.format, false, &mut io::stderr().lock());
        report.exit
    })
}

/// Ignores a broken pipe, as with `| head`, so that it does not affect the exit code.
fn ignore_broken_pipe(written: io::Result<()>) -> io::Result<()> {
    match written {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        other => other,
    }
}

fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name)
}

/// Prints help or a usage error.
fn print_usage(error: &clap::Error, output_options: OutputOptions) -> io::Result<Exit> {
    if !error.use_stderr() {
        ignore_broken_pipe(error.print())?;
        return Ok(Exit::Done);
    }
    if !output_options.format.is_human_readable() {
        ignore_broken_pipe(ErrorReport::of_usage(error).write(output_options.format, false, &mut io::stderr().lock()))?;
    } else {
        ignore_broken_pipe(error.print())?;
    }
    Ok(Exit::Usage)
}

async fn run_command(arguments: CliArgs) -> io::Result<Exit> {
    let CliArgs { output: format, context, session_token_file, timeout, color, noun, names } = arguments;
    let colour_out = args::should_colour(color, io::stdout().is_terminal(), variable);
    let colour_err = args::should_colour(color, io::stderr().is_terminal(), variable);
    let named = context.clone();
    let variable: EnvLookup = Arc::new(variable);
    let mut ctx = CliContext {
        connector: ClientConnector::Context {
            named: context,
            timeout_seconds: timeout,
            variable: variable.clone(),
            source: IdentitySource::find(session_token_file.as_deref(), &*variable),
            entropy: Arc::new(entropy::DeviceEntropy),
        },
        inputs: Inputs::new(Box::new(io::BufReader::new(io::stdin()))),
        format,
        stdout_is_terminal: io::stdout().is_terminal(),
        stderr_is_terminal: io::stderr().is_terminal(),
        out: async_output(io::stdout().as_fd())?,
        stderr: async_output(io::stderr().as_fd())?,
        named,
        variable,
    };
    match verbs::run_with_names(noun, names, &mut ctx).await {
        Ok(CliOutcome { view, exit, stop_error, undo, .. }) => {
            let mut out = io::BufWriter::new(io::stdout().lock());
            ignore_broken_pipe(view.write(format, colour_out, &mut out).and_then(|()| out.flush()))?;
            if let Some(undo) = undo.filter(|_| format.is_human_readable()) {
                ignore_broken_pipe(writeln!(io::stderr().lock(), "undo: {}", output::escape_controls(&undo)))?;
            }
            if let Some(error) = stop_error {
                print_error(&error, &mut ctx, colour_err).await?;
            }
            Ok(exit)
        }
        Err(error) => {
            print_error(&error, &mut ctx, colour_err).await?;
            Ok(explain(&error).exit)
        }
    }
}

/// Prints an error to stderr, giving up on a signal. Streaming commands replace the default signal handlers, so a
/// blocked write could not otherwise be interrupted.
async fn print_error(error: &Error, ctx: &mut CliContext, colour: bool) -> io::Result<()> {
    let mut text = Vec::new();
    explain(error).write(ctx.format, colour, &mut text)?;
    let mut stop = InterruptListener::install();
    tokio::select! {
        biased;
        () = stop.wait() => Ok(()),
        report = write_flushed(&mut ctx.stderr, &text) => match report {
            Err(Error::Output(error)) => Err(error),
            _ => Ok(()),
        }
    }
}
