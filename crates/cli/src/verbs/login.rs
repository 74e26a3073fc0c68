//! `bascule login`: exchanges a workload's token for a short-lived certificate of a role.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use tonic::transport::Uri;

use bascule_cli_io::context::non_empty_var;
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::explain;
use bascule_cli_io::inputs::time;
use bascule_cli_io::login::{Issued, Login, Renewals};
use bascule_cli_io::output::CommandOutput;
use bascule_cli_io::output::record::Record;

use crate::verbs::streaming::{InterruptListener, write_flushed};
use crate::verbs::{CliContext, CliOutcome};

const GRPC_PORT: u16 = 6470;
const OUTPUT_LIMIT: Duration = Duration::from_secs(5);
const SESSION_NAME_LIMIT_CHARS: usize = 64;

/// The arguments of `login`.
#[derive(Debug, Args)]
pub struct LoginArgs {
    /// The cluster's AWS endpoint, as `https://HOST:PORT`
    #[arg(long, value_parser = https_url)]
    url: Uri,
    /// The CAs that verify it, as PEM; by default the system's
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// ARN of the role; its trust policy must allow the token
    #[arg(long, value_name = "ARN")]
    role: String,
    /// The file with the OpenID Connect token
    #[arg(long, value_name = "FILE")]
    token_file: PathBuf,
    /// The folder for the certificate, its key and `context.toml`
    #[arg(long, value_name = "FOLDER")]
    out: PathBuf,
    /// A gRPC endpoint for the context; can be repeated. By default port 6470 of the host in `--url`
    #[arg(long = "endpoint", value_name = "URL", value_parser = https_url)]
    endpoints: Vec<Uri>,
    /// The name of the session; by default `$HOSTNAME`, which is a pod's name
    #[arg(long, value_name = "NAME")]
    session_name: Option<String>,
    /// How long the certificate lasts: from 15m to the role's maximum
    #[arg(long, default_value = "1h", value_parser = lifetime)]
    duration: u32,
    /// Keep running, and log in again after half of that time
    ///
    /// A failed renewal is retried until it works. The command exits only if its first login is refused, or if it
    /// cannot read or write its files.
    #[arg(long)]
    renew: bool,
}

fn https_url(text: &str) -> Result<Uri, &'static str> {
    let is_valid = |url: &Uri| {
        let has_host = url.authority().is_some_and(|it| !it.host().is_empty() && !it.as_str().contains('@'));
        url.scheme_str() == Some("https") && has_host && url.path() == "/" && url.query().is_none()
    };
    text.parse().ok().filter(is_valid).ok_or("expected `https://HOST` or `https://HOST:PORT`")
}

fn lifetime(text: &str) -> Result<u32, &'static str> {
    time::duration(text, 3_600)
        .filter(|seconds| *seconds > 0)
        .ok_or("expected seconds, or a duration such as 15m or 1h")
}

impl LoginArgs {
    fn into_login(self, ctx: &CliContext) -> Login {
        let plain = |url: &Uri| url.to_string().trim_end_matches('/').to_owned();
        let mut endpoints: Vec<String> = self.endpoints.iter().map(plain).collect();
        if endpoints.is_empty() {
            endpoints.push(format!("https://{}:{GRPC_PORT}", self.url.host().unwrap_or_default()));
        }
        let host_name = || {
            let name = non_empty_var(&*ctx.variable, "HOSTNAME")?.into_string().ok().filter(|name| name.len() > 1)?;
            Some(name.chars().take(SESSION_NAME_LIMIT_CHARS).collect())
        };
        Login {
            url: plain(&self.url),
            ca: self.ca,
            token_file: self.token_file,
            role_arn: self.role,
            session_name: self.session_name.or_else(host_name).unwrap_or_else(|| "workload".to_owned()),
            seconds: self.duration,
            endpoints,
            out: self.out,
            learned_authorities: String::new(),
        }
    }
}

/// Runs the command.
///
/// # Errors
/// Fails if a file cannot be used, or the cluster gives no certificate.
pub async fn run(args: LoginArgs, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let (renew, mut login) = (args.renew, args.into_login(ctx));
    if !renew {
        let issued = login.run().await?;
        return Ok(CliOutcome::done(describe(&login, &issued)));
    }
    let mut stop = InterruptListener::install();
    tokio::select! {
        () = stop.wait() => Ok(CliOutcome::done(CommandOutput::new(Vec::new(), Record::new()))),
        error = keep_renewed(&mut login, ctx) => Err(error),
    }
}

async fn keep_renewed(login: &mut Login, ctx: &mut CliContext) -> Error {
    let mut renewals = Renewals::new(login.seconds);
    loop {
        let (result, mut text) = (login.run().await, Vec::new());
        let pause = match (renewals.pause_after(result.as_ref().err()), result) {
            (None, Err(error)) => return error,
            (pause, result) => {
                let (_, to) = match result {
                    Ok(issued) => (describe(login, &issued).write(ctx.format, false, &mut text), &mut ctx.out),
                    Err(error) => (explain(&error).write(ctx.format, false, &mut text), &mut ctx.stderr),
                };
                // A full or closed pipe must not stop the renewals.
                let _ = tokio::time::timeout(OUTPUT_LIMIT, write_flushed(to, &text)).await;
                pause.unwrap_or_default()
            }
        };
        tokio::time::sleep(pause).await;
    }
}

fn describe(login: &Login, Issued { assumed_role_arn, expiration, .. }: &Issued) -> CommandOutput {
    let context = login.context_file().display().to_string();
    let record = Record::new().text("AssumedRoleArn", assumed_role_arn).text("Expiration", expiration);
    let text = format!("logged in as {assumed_role_arn} until {expiration}; the context is `{context}`");
    CommandOutput::line(text, record.text("Context", &context))
}
