//! Checks backups that pass through a pipe.

use std::process::{Command, Output};

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::backup::write_config;
use bascule_tests::binaries::Program;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use serde_json::Value;

use super::{PATTERN, event};

/// Runs a script in the daemon's folder.
fn shell(daemon: &Daemon, script: &str) -> Outcome<Output> {
    let mut bash = Command::new("bash");
    bash.args(["-o", "pipefail", "-c", &format!(r#"bascule() {{ "$0" --output json "$@"; }}; {script}"#)]);
    bash.arg(Program::Command.find()?).env("BASCULE_CONTEXT", daemon.context_path());
    Ok(bash.current_dir(daemon.home()).output()?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_created_verified_and_restored_through_pipes() -> Outcome {
    let daemon = Daemon::start(&Options::default().set("node.groups=2"))?;
    let client = Client::operator(&daemon).await?;
    client.queued("kept", PATTERN).await?;
    for _ in 0..3 {
        client.put_one(event("one", 200_000)).await?;
    }
    let done = shell(&daemon, "bascule backup create - | tee copy | bascule backup verify - --root-key keys/root.key")?;
    ensure!(done.status.success(), "{done:?}");
    let (created, verified) = (String::from_utf8(done.stderr)?, serde_json::from_slice::<Value>(&done.stdout)?);
    ensure!(created.contains("QueueMessages") && verified["Contents"]["QueueMessages"] == 3, "{created} {verified}");

    let cut_off = shell(&daemon, "bascule backup create - | head -c 10")?;
    ensure!(String::from_utf8(cut_off.stderr)?.contains("reader ended") && !cut_off.status.success());

    let home = daemon.home().join("restored");
    let restore = format!(
        "bascule backup restore - --root-key keys/root.key --set node.groups=2 --config {}",
        write_config(&home)?
    );
    let short = shell(&daemon, &format!("head -c -10 copy | {restore}"))?;
    ensure!(!short.status.success() && !home.join("keys/root.key").exists(), "{short:?}");
    let whole = shell(&daemon, &format!("cat copy | {restore}"))?;
    ensure!(whole.status.success(), "{whole:?}");
    let restored = Daemon::start(&Options::default().home(&home).set("node.groups=2"))?;
    Client::operator(&restored).await?.drain_at_least("kept", 3).await.map(drop)
}
