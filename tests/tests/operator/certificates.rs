//! The output of `basculed issue` and `basculed renew`.

use anyhow::{bail, ensure};
use bascule_tests::Outcome;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};

use super::shell::{contains, sh};

#[test]
fn the_commands_that_issue_prints_work_as_printed_on_a_dev_node_with_any_port() -> Outcome {
    let node = Daemon::start(&Options::default())?;
    for (arguments, user) in
        [("--name shop/cart --out 'my app'", "user/shop-cart"), ("--dns a.example --out a", "user/a.example")]
    {
        let output = sh(&node, &format!("basculed issue --dev . {arguments}"), 0)?;
        let commands: Vec<&str> = output.lines().filter(|line| line.starts_with("  ")).collect();
        let [create, export, revoke] = commands[..] else { bail!("expected three commands:\n{output}") };
        sh(&node, create, 0)?;
        contains(&sh(&node, &format!("{export}; cat \"$BASCULE_CONTEXT\""), 0)?, &node.grpc()?.to_string())?;
        contains(&sh(&node, &format!("{export}; cd /; bascule whoami"), 0)?, user)?;
        sh(&node, revoke, 0)?;
        sh(&node, &format!("{export}; ! bascule whoami"), 0)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn renew_lists_only_what_it_renewed() -> Outcome {
    let nodes = Nodes::first(&Plan { ways: Ways::Straight, ..Plan::zones(2) })?;
    ensure!(nodes.join(2, &nodes.token("").await?)?.code == Some(0), "node 2 did not join");
    let renew = |config: &str| sh(nodes.node(1)?, &format!("basculed renew --config {config}"), 0);
    contains(&renew("node.toml")?, "Renewed: node certificate, server certificate, operator certificate.")?;
    contains(&renew("../node-2/node.toml")?, "Renewed: node certificate, server certificate.")
}
