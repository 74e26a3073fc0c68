//! Tests that a running daemon is restricted, and still works.

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::ensure;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, skip};

use crate::operator::shell::sh;

async fn wait_for_log(node: &Daemon, text: &str) -> Outcome {
    until(text, WAIT_TIMEOUT, async || Ok(fs::read_to_string(node.log_path())?.contains(text).then_some(()))).await
}

/// Skips the test if the kernel has no Landlock.
fn has_landlock(node: &Daemon, test: &str) -> Outcome<bool> {
    let missing = fs::read_to_string(node.log_path())?.contains("Landlock is disabled or blocked");
    if missing {
        skip(&format!("guard_rails::sandbox::{test}"), "the kernel has no Landlock")?;
    }
    Ok(!missing)
}

fn filters(status: &str) -> Option<u32> {
    status.lines().find_map(|line| line.strip_prefix("Seccomp_filters:"))?.trim().parse().ok()
}

#[test]
fn every_thread_has_the_filter_unless_the_sandbox_is_off() -> Outcome {
    let inherited = filters(&fs::read_to_string("/proc/self/status")?).unwrap_or(0);
    for (options, added) in [(Options::default(), 1), (Options::default().set("sandbox.mode=off"), 0)] {
        let node = Daemon::start(&options)?;
        let threads = fs::read_dir(format!("/proc/{}/task", node.pid()?))?.flatten();
        let counts: Vec<_> =
            threads.filter_map(|it| filters(&fs::read_to_string(it.path().join("status")).ok()?)).collect();
        ensure!(counts.len() > 3 && counts.iter().all(|count| *count == inherited + added), "{counts:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_strict_mode_keeps_the_node_from_reading_other_folders() -> Outcome {
    let elsewhere = tempfile::tempdir()?;
    let strict = Options::default().set("sandbox.mode=strict");
    let listed = strict.clone().set(&format!("sandbox.read_paths={}", elsewhere.path().display()));
    let reloaded = "certificate files were reloaded";
    for (options, expected) in [(Options::default(), reloaded), (strict, "Permission denied"), (listed, reloaded)] {
        let node = Daemon::start(&options)?;
        if !has_landlock(&node, "only_strict_mode_keeps_the_node_from_reading_other_folders")? {
            break;
        }
        let (certificate, moved) = (node.pki().join("server.pem"), elsewhere.path().join("server.pem"));
        fs::rename(&certificate, &moved)?;
        symlink(&moved, &certificate)?;
        node.reload()?;
        wait_for_log(&node, expected).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn configured_folders_backups_and_rotation_work_in_both_modes() -> Outcome {
    for mode in ["standard", "strict"] {
        let outside = tempfile::tempdir()?;
        let folders =
            ["delivery.log_folder", "keys.folder", "audit.dir"].map(|key| (key, outside.path().join(key).join("new")));
        let settings = folders.iter().map(|(key, path)| format!("{key}={}", path.display())).collect();
        let node = Daemon::start(&Options { settings, ..Options::default() }.set(&format!("sandbox.mode={mode}")))?;
        if !has_landlock(&node, "configured_folders_backups_and_rotation_work_in_both_modes")? {
            break;
        }
        wait_for_log(&node, "the sandbox is on").await?;
        let client = Client::operator(&node).await?;
        client.rule("", "r", r#"{"source":["shop"]}"#).await?;
        client.targets("", "r", vec![target("t", "arn:aws:logs:us-east-1:000000000000:log-group:g")]).await?;
        client.put_one(entry("shop", "t", "{}")).await?;
        client.settled("", "r", WAIT_TIMEOUT).await?;
        for line in ["encryption-key create k", "backup create backup.bin", "cluster rotation start root-key ca"] {
            sh(&node, &format!("bascule {line}"), 0)?;
        }
        for (key, path) in &folders {
            ensure!(fs::read_dir(path)?.next().is_some(), "{mode}: `{key}` is empty");
        }
        ensure!(!fs::read_to_string(node.log_path())?.contains("Permission denied"), "{}", node.log_tail());
        node.end()?;
    }
    Ok(())
}
