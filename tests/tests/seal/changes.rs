//! Adds, changes and removes the seal of a node that has data.

use std::fs::{self, File};
use std::io::Read;

use anyhow::ensure;
use bascule_tests::Outcome;

use super::node::{Node, read_canary, revealing_files, store_canary, write_private};

/// Returns a stopped node with plain key files.
async fn plain_node() -> Outcome<Node> {
    let node = Node::new()?;
    node.configure("")?;
    node.basculed("init --config node.toml")?;
    node.issue_operator()?;
    let daemon = node.start()?;
    store_canary(&daemon).await?;
    daemon.end()?;
    ensure!(revealing_files(&node.at("node"))?.len() == 6 && node.doctor("seal")?.contains("not encrypted"));
    node.configure("secret_file = 'a'")?;
    node.ensure_refused("must not hold the administrator's key")?;
    fs::remove_file(node.at("node/pki/operator.key"))?;
    Ok(node)
}

fn serves_with(node: &Node, seal: &str) -> Outcome {
    node.configure(seal)?;
    let daemon = node.start()?;
    read_canary(&daemon)?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_the_seal_continues_after_a_crash_at_any_file() -> Outcome {
    let node = plain_node().await?;
    let plain = node.key_files()?;
    for seal in
        ["secret_file = 'a'", "secret_file = 'b'\nprevious_secret_file = 'a'", "secret_file = 'b'\nremove = true"]
    {
        let before = node.key_files()?;
        serves_with(&node, seal)?;
        // What a crash leaves: some files as they were, and temporary files that are half written.
        for done in (0..before.len()).step_by(if bascule_tests::is_long() { 1 } else { 2 }) {
            for (path, old) in before.iter().skip(done) {
                write_private(path, old)?;
                write_private(&path.with_extension("key.next"), &plain[path][..40])?;
            }
            serves_with(&node, seal)?;
            ensure!(node.key_files()?.iter().all(|(path, now)| *now != before[path]), "{seal}: a file is unchanged");
            let revealing = revealing_files(&node.at("node"))?;
            ensure!(revealing.len() == if seal.contains("remove") { 5 } else { 0 }, "{seal}: {revealing:?}");
        }
    }
    ensure!(node.key_files()? == plain);
    serves_with(&node, "")
}

#[tokio::test(flavor = "multi_thread")]
async fn sealing_overwrites_the_plain_file_behind_a_link() -> Outcome {
    let node = plain_node().await?;
    fs::rename(node.at("node/keys/root.key"), node.at("node/keys/real"))?;
    std::os::unix::fs::symlink("real", node.at("node/keys/root.key"))?;
    let token = node.at("node/keys/managed/token.key");
    write_private(&token, b"the operator's")?;
    let (mut old, mut left) = (File::open(node.at("node/keys/real"))?, Vec::new());
    serves_with(&node, "secret_file = 'a'")?;
    ensure!(old.read_to_end(&mut left)? > 0 && left.iter().all(|byte| *byte == 0));
    ensure!(fs::read(token)? == b"the operator's", "a file of the operator was sealed");
    // `operator.pem` is still there, but its key must not come back.
    node.basculed("renew --config node.toml")?;
    ensure!(revealing_files(&node.at("node"))?.is_empty());
    let sealed = node.key_files()?;
    serves_with(&node, "secret_file = 'a'")?;
    ensure!(node.key_files()? == sealed, "an ordinary start rewrote the files");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_current_recovery_key_replaces_a_lost_seal() -> Outcome {
    let mut node = plain_node().await?;
    serves_with(&node, "secret_file = 'a'")?;
    ensure!(node.basculed("recovery-key create recovery").is_err(), "the key was overwritten");
    ensure!(node.basculed("recovery-key show recovery")? == node.keys);
    node.keys = node.basculed("recovery-key create newer")?;
    serves_with(&node, "secret_file = 'a'")?;
    node.configure("secret_file = 'b'\nprevious_secret_file = 'recovery'")?;
    node.ensure_refused("is sealed by")?;
    serves_with(&node, "secret_file = 'b'\nprevious_secret_file = 'newer'")?;
    let sealed = node.key_files()?;
    serves_with(&node, "secret_file = 'b'\nprevious_secret_file = 'newer'")?;
    ensure!(node.key_files()? == sealed, "each start with the recovery key creates a key");
    serves_with(&node, "secret_file = 'b'")
}
