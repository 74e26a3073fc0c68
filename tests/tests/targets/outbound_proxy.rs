//! Tests a node whose only way out of its network namespace is an HTTP proxy.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::ensure;
use bascule_tests::client::{signing, target};
use bascule_tests::nodes::{Nodes, Plan};
use bascule_tests::peers::http_proxy::{HttpProxy, LOGIN};
use bascule_tests::peers::s3::{LOCATION, S3};
use bascule_tests::peers::{self, KINDS};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, skip};
use serde_json::json;

use super::lane::Lane;

async fn reach_everything_through(real: Option<&Path>) -> Outcome {
    let (proxy, s3, folder) = (HttpProxy::start(real)?, S3::start(None).await?, tempfile::tempdir()?);
    let login = folder.path().join("login");
    write!(File::options().create_new(true).write(true).mode(0o600).open(&login)?, "\u{feff}{LOGIN}\r\n")?;
    let mut plan = Plan::zones(1).set(&format!("proxy.url=http://{}", proxy.address));
    plan = plan.set(&format!("proxy.login_file={}", login.display())).set(&format!("backup.location={LOCATION}"));
    plan.settings.extend(s3.settings());
    let nodes = Nodes::first(&plan)?;
    nodes.links().expose_to_nodes(proxy.address)?;
    let (client, receiver) = (nodes.client(1).await?, nodes.receiver()?);

    let mut called = vec![s3.address, receiver.address()];
    let webhook = client.destination("hook", &receiver.url("/ok"), signing()).await?;
    let lane = Lane::of(&client, "hook", target("hook", &webhook)).await?;
    lane.put(&[json!({})]).await?;
    lane.until(|it| it.delivered == 1).await?;
    for kind in KINDS {
        let to = kind.start(None)?;
        let lane = Lane::of(&client, kind.name, to.create(&client).await?).await?;
        lane.put(&[json!({ "mark": "m" })]).await?;
        lane.until(|it| it.delivered == 1).await?;
        ensure!(to.marks()? == ["m"], "{}", kind.name);
        called.push(to.proxy.address());
    }
    let has_backup = async || Ok(nodes.status(1).await?.backups.filter(|it| it.last_verified_time.is_some()));
    until("a backup", 2 * WAIT_TIMEOUT, has_backup).await?;
    let tunnels = proxy.tunnels()?;
    ensure!(called.iter().all(|address| tunnels.contains(&address.to_string())), "{called:?} {tunnels:?}");
    ensure!(!std::fs::read_to_string(nodes.node(1)?.log_path())?.contains("proxy-password"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_target_and_backups_use_the_proxy() -> Outcome {
    reach_everything_through(None).await
}

#[tokio::test(flavor = "multi_thread")]
async fn real_proxy() -> Outcome {
    match peers::installed("tinyproxy") {
        Some(installed) => reach_everything_through(Some(&installed)).await,
        None => Ok(skip("targets::outbound_proxy::real_proxy", "`./x test --long` installs the peer")?),
    }
}
