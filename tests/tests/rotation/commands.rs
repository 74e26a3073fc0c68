//! Runs `bascule cluster rotation` and `basculed issue` for the tests.

use std::fs;
use std::path::PathBuf;

use anyhow::ensure;
use bascule_api::admin::v1::{DescribeRotationRequest, DescribeRotationResponse};
use bascule_tests::client::Client;
use bascule_tests::command::{self, CliOutput};
use bascule_tests::daemon::Daemon;
use bascule_tests::nodes::{FORM_LIMIT, Nodes};
use bascule_tests::{Outcome, wait};
use serde_json::Value;

pub fn words(line: &str) -> Vec<&str> {
    ["cluster", "rotation"].into_iter().chain(line.split(' ')).collect()
}

/// Runs a subcommand that must succeed.
pub fn rotation(node: &Daemon, line: &str) -> Outcome<Value> {
    let said = command::run(node, &words(line))?;
    ensure!(said.code == Some(0), "{line}: {said:?}");
    Ok(serde_json::from_str(&said.output)?)
}

pub fn ensure_refused(said: &CliOutput, text: &str) -> Outcome {
    ensure!(
        said.code != Some(0) && [&said.output, &said.errors].iter().any(|it| it.contains(text)),
        "{text}: {said:?}"
    );
    Ok(())
}

/// Polls until the rotation's status meets a condition.
pub async fn status_when(
    client: &Client,
    what: &str,
    condition: impl Fn(&DescribeRotationResponse) -> bool,
) -> Outcome<DescribeRotationResponse> {
    let mut last = None;
    let found = wait::until(what, 2 * FORM_LIMIT, async || {
        let answer = client.session().rotation().describe_rotation(DescribeRotationRequest::default()).await;
        last = answer.ok().map(tonic::Response::into_inner);
        Ok(last.clone().filter(&condition))
    })
    .await;
    found.map_err(|error| error.context(format!("{last:?}")))
}

pub fn awaits_only(status: &DescribeRotationResponse, node: u64) -> bool {
    status.awaited_nodes.iter().map(|awaited| awaited.node_id).eq([node])
}

/// Issues a client certificate on node 1 into a new folder, and returns its context file.
pub fn issue(nodes: &Nodes, name: &str, folder: &str) -> Outcome<PathBuf> {
    let (config, out) = (nodes.node(1)?.home().join("node.toml"), nodes.home().join(folder));
    let said = nodes.basculed(
        1,
        &["issue", "--config", &config.to_string_lossy(), "--name", name, "--out", &out.to_string_lossy()],
    )?;
    ensure!(said.code == Some(0), "{said:?}");
    Ok(out.join("context.toml"))
}

/// Reads a text file in a node's home.
pub fn read(node: &Daemon, name: &str) -> Outcome<String> {
    Ok(fs::read_to_string(node.home().join(name))?)
}
