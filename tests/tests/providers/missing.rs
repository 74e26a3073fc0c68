//! A key that the provider does not know is not reported as destroyed.

use std::fs;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::daemon::{Daemon, Options};

use super::peers::{Kind, NAME, Peer, SOFTHSM_CONF};
use super::setup::{await_key, cli, start_destruction};

async fn destroy_at_the_wrong_provider(kind: Kind) -> Outcome {
    let (Some(first), Some(second)) =
        tokio::try_join!(Box::pin(Peer::start(kind, "missing")), Box::pin(Peer::start(kind, "missing")))?
    else {
        return Ok(());
    };
    let folder = tempfile::tempdir()?;
    let point_to = |peer: &Peer| {
        let names = ["providers.toml", "credentials", if kind == Kind::Hsm { "softhsm.conf" } else { "ca.pem" }];
        names.into_iter().try_for_each(|name| fs::copy(peer.path(name), folder.path().join(name)).map(drop))
    };
    point_to(&first)?;
    let home = folder.path().display();
    let options = Options::default().set(&format!("keys.providers={home}/providers.toml"));
    let mut daemon = Daemon::start(&options.environment(SOFTHSM_CONF, &format!("{home}/softhsm.conf")))?;
    for name in ["split", "accepted"] {
        cli(&daemon, &format!("encryption-key create {name} --provider {NAME}"))?;
    }

    point_to(&second)?;
    daemon.restart()?;
    cli(&daemon, "encryption-key rotate split")?;
    for name in ["split", "accepted"] {
        start_destruction(&daemon, name)?;
        ensure!(await_key(&daemon, name, "StateReason", "does not know version 1").await?["State"] == "DESTROYING");
    }
    cli(&daemon, "encryption-key destroy accepted --yes --accept-missing")?;
    await_key(&daemon, "accepted", "State", "DESTROYED").await?;
    ensure!(cli(&daemon, "encryption-key describe split")?["State"] == "DESTROYING");

    // The first provider does not know version 2, so its destruction must have been remembered.
    point_to(&first)?;
    daemon.restart()?;
    await_key(&daemon, "split", "State", "DESTROYED").await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn another_vault() -> Outcome {
    destroy_at_the_wrong_provider(Kind::Vault).await
}

#[tokio::test(flavor = "multi_thread")]
async fn another_kms_server() -> Outcome {
    destroy_at_the_wrong_provider(Kind::Kms).await
}

#[tokio::test(flavor = "multi_thread")]
async fn another_token() -> Outcome {
    destroy_at_the_wrong_provider(Kind::Hsm).await
}
