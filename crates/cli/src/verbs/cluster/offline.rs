//! `bascule cluster init` and `join`, which run locally by executing `basculed`.

use std::env;
use std::ffi::{OsStr, OsString};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::Args;

use bascule_cli_io::context::EnvLookup;
use bascule_cli_io::error::Error;
use bascule_model::quote;

/// The name of the daemon's executable.
const DAEMON: &str = "basculed";

/// The configuration of a node on this machine.
#[derive(Debug, Args)]
pub struct Init {
    /// The configuration file of the node
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Override a setting from the file or environment; may be repeated
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    set: Vec<String>,
}

/// The join token and the new node's configuration.
#[derive(Debug, Args)]
pub struct Join {
    #[command(flatten)]
    node: Init,
    /// Join token from `bascule cluster token create`, or `-` to read it from stdin
    #[arg(long, value_name = "TOKEN")]
    token: String,
}

impl Init {
    /// Returns the arguments of the `basculed` command `verb` for this node.
    pub fn daemon_args(&self, verb: &str) -> Vec<OsString> {
        let mut words = vec![OsString::from(verb), OsString::from("--config"), self.config.clone().into_os_string()];
        for setting in &self.set {
            words.extend([OsString::from("--set"), OsString::from(setting)]);
        }
        words
    }
}

/// Replaces this process with `basculed init`. Returns only on failure.
pub fn init(it: &Init, variable: &EnvLookup) -> Error {
    exec_daemon(it.daemon_args("init"), &[], variable)
}

/// Replaces this process with `basculed join`. Returns only on failure.
pub fn join(it: &Join, variable: &EnvLookup) -> Error {
    exec_daemon(it.node.daemon_args("join"), &[OsString::from("--token"), OsString::from(&it.token)], variable)
}

fn exec_daemon(words: Vec<OsString>, secret: &[OsString], variable: &EnvLookup) -> Error {
    let program = match find_daemon(&words, secret, variable) {
        Ok(program) => program,
        Err(error) => return error,
    };
    let source = Command::new(&program).args(words).args(secret).exec();
    Error::DaemonNotRun { path: program, source }
}

/// Runs `basculed` on our standard input, and returns its standard output.
///
/// # Errors
/// Fails if it cannot be run, or with what `failed` makes of its error message.
pub fn daemon_output(
    words: &[OsString],
    variable: &EnvLookup,
    failed: &dyn Fn(String) -> Error,
) -> Result<Vec<u8>, Error> {
    let path = find_daemon(words, &[], variable)?;
    let output = Command::new(&path).args(words).stdin(Stdio::inherit()).output();
    let output = output.map_err(|source| Error::DaemonNotRun { path, source })?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(failed(match String::from_utf8_lossy(&output.stderr).trim().trim_start_matches("basculed: ") {
        "" => format!("`basculed` ended with {}", output.status),
        message => message.replace('\n', "; "),
    }))
}

/// Returns the daemon's path.
///
/// # Errors
/// Fails with [`Error::NoDaemon`], which shows the command without its `secret` arguments.
pub fn find_daemon(words: &[OsString], secret: &[OsString], variable: &EnvLookup) -> Result<PathBuf, Error> {
    let found = find(env::current_exe().ok().as_deref(), (**variable)("PATH").as_deref(), Path::is_file);
    found.ok_or_else(|| Error::NoDaemon { command: redacted_command(words, secret) })
}

/// Looks for the daemon next to this executable, then on the `PATH`.
fn find(own: Option<&Path>, path: Option<&OsStr>, is_file: impl Fn(&Path) -> bool) -> Option<PathBuf> {
    let beside = own.map(|own| own.with_file_name(DAEMON));
    let folders = path.map(env::split_paths).into_iter().flatten();
    // Skip relative `PATH` entries, which depend on the working directory.
    let on_path = folders.filter(|folder| folder.is_absolute()).map(|folder| folder.join(DAEMON));
    beside.into_iter().chain(on_path).find(|candidate| is_file(candidate))
}

/// Formats the daemon's command line for display, with the token redacted.
fn redacted_command(words: &[OsString], secret: &[OsString]) -> String {
    let words = words.iter().map(|word| quote::word(&word.to_string_lossy()));
    let hidden = secret.chunks(2).map(|pair| format!("{} TOKEN", pair[0].to_string_lossy()));
    std::iter::once(DAEMON.to_owned()).chain(words).chain(hidden).collect::<Vec<String>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn daemon_is_found_next_to_the_cli_or_on_the_path() {
        let check = |own: Option<&str>, path: Option<&str>, there: &[&str], expected: Option<&str>| {
            let is_file = |candidate: &Path| there.iter().any(|there| Path::new(there) == candidate);
            let found = find(own.map(Path::new), path.map(OsStr::new), is_file);
            assert_eq!(found.as_deref(), expected.map(Path::new), "{own:?} {path:?} {there:?}");
        };
        let own = Some("/opt/bascule/bascule");
        check(own, Some("/usr/bin"), &["/opt/bascule/basculed", "/usr/bin/basculed"], Some("/opt/bascule/basculed"));
        check(own, Some("/bin:/usr/bin"), &["/usr/bin/basculed"], Some("/usr/bin/basculed"));
        check(None, Some(".:here"), &["./basculed", "here/basculed"], None);
        check(own, None, &[], None);
    }

    #[test]
    fn displayed_command_redacts_the_token() {
        let init = Init { config: "/etc/bascule/a b.toml".into(), set: vec!["node.zone=a".to_owned()] };
        let join = [OsString::from("--token"), OsString::from("bascule1.secret")];
        assert_eq!(
            redacted_command(&init.daemon_args("join"), &join),
            "basculed join --config '/etc/bascule/a b.toml' --set node.zone=a --token TOKEN"
        );
        assert_eq!(
            redacted_command(&init.daemon_args("init"), &[]),
            "basculed init --config '/etc/bascule/a b.toml' --set node.zone=a"
        );
    }
}
