//! What every external provider must do, tested without a daemon.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::{env, fs};

use anyhow::{Context as _, ensure};
use bascule_keyring::key_store::{Destruction, KeyStore, KeyStores, StoreError};
use bascule_keyring::provider::{KeyContext, KeyPurpose, WrappedKey};
use bascule_keyring::secret::{KeyId, Secret};
use bascule_model::id::ClusterId;
use bascule_model::uid::Uid;
use bascule_tests::Outcome;
use rustix::process::Signal;
use serde_json::json;

use super::peers::{Kind, NAME, Peer, SOFTHSM_CONF, registry};

pub fn id(number: u8) -> KeyId {
    KeyId::from_random([number; 12])
}

pub fn context(owner: u64) -> KeyContext {
    KeyContext { cluster: ClusterId([1; 16]), owner: Uid(owner), key: id(0), purpose: KeyPurpose::Data }
}

/// The provider of account 1, with one replacement in its settings.
fn edited(home: &Path, from: &str, to: &str) -> Outcome<Arc<dyn KeyStore>> {
    let file = home.join("edited.toml");
    fs::write(&file, fs::read_to_string(home.join("providers.toml"))?.replace(from, to))?;
    Ok(registry(&file)?.get(NAME, 1)?)
}

/// Returns the provider and the reference of a key that it has destroyed.
async fn check(home: &Path, kind: Kind) -> Outcome<(Arc<dyn KeyStore>, String)> {
    let providers = registry(&home.join("providers.toml"))?;
    let (store, other_account) = (providers.get(NAME, 1)?, providers.get(NAME, 2)?);
    let hidden = edited(home, "'*'", "'000000000002'").err().context("an unlisted account got the provider")?;
    ensure!(hidden.to_string().contains("it has: local."), "{hidden}");

    let credentials = fs::read_to_string(home.join("credentials"))?;
    fs::write(home.join("credentials"), format!("{credentials}wrong"))?;
    let denied = store.create(id(1)).await.err().context("wrong credentials were accepted")?;
    ensure!(!denied.to_string().contains("wrong"), "{denied}");
    fs::write(home.join("credentials"), format!("\u{feff}{credentials}\r\n"))?;

    let (key, second) = (store.create(id(1)).await?, store.create(id(2)).await?);
    let secret = Secret::new([7; 32]);
    let wrapped = store.wrap(&key, &context(1), &secret).await?;
    ensure!(!wrapped.as_bytes().windows(32).any(|bytes| bytes == secret.expose()));
    let mut altered = wrapped.as_bytes().to_vec();
    altered[wrapped.as_bytes().len() - 5] ^= 1;
    ensure!(store.unwrap(&key, &context(1), &WrappedKey::new(altered).context("too long")?).await.is_err());
    ensure!(store.unwrap(&key, &context(2), &wrapped).await.is_err());
    ensure!(store.unwrap(&second, &context(1), &wrapped).await.is_err());
    ensure!(other_account.wrap(&key, &context(1), &secret).await.is_err());
    ensure!(other_account.unwrap(&key, &context(1), &wrapped).await.is_err());
    ensure!(other_account.destroy(&key).await.is_err());

    let misconfigured = match kind {
        Kind::Vault => edited(home, "type =", "mount = 'other'\ntype =")?,
        Kind::Kms => edited(home, "us-east-1", "eu-west-1")?,
        Kind::Hsm => edited(home, "'test'", "'other'")?,
    };
    ensure!(misconfigured.destroy(&key).await.is_err(), "a key that still exists was reported as destroyed");
    ensure!(store.unwrap(&key, &context(1), &wrapped).await?.expose() == secret.expose());
    ensure!(store.destroy(&key).await? == Destruction::Done);
    // The next leader repeats the call if this one could not record the result.
    let next_leader = registry(&home.join("providers.toml"))?.get(NAME, 1)?;
    ensure!(next_leader.destroy(&key).await? == Destruction::Done, "a repeated destruction was not confirmed");
    ensure!(other_account.remove_marker(&key).await.is_err());
    for reference in [&key, &key, &second] {
        store.remove_marker(reference).await?;
    }
    // KMS still knows a key that is pending deletion.
    let repeated = if kind == Kind::Kms { Destruction::Done } else { Destruction::NotFound };
    ensure!(store.destroy(&key).await? == repeated);
    store.wrap(&second, &context(1), &secret).await?;
    // Unlike AWS, moto still uses a key that is pending deletion.
    if kind != Kind::Kms {
        let bound = context(1);
        let (wrap, unwrap) = tokio::join!(store.wrap(&key, &bound, &secret), store.unwrap(&key, &bound, &wrapped));
        for error in [wrap.err(), unwrap.err()] {
            ensure!(matches!(&error, Some(StoreError::Refused(why)) if why.contains("not find the key")), "{error:?}");
        }
    }
    Ok((store, key))
}

#[tokio::test]
async fn vault() -> Outcome {
    let Some(peer) = Peer::start(Kind::Vault, "contract").await? else { return Ok(()) };
    let (store, key) = check(peer.home.path(), Kind::Vault).await?;
    fs::write(peer.path("other.pem"), rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?.cert.pem())?;
    ensure!(edited(peer.home.path(), "ca.pem", "other.pem")?.create(id(3)).await.is_err(), "another CA was trusted");
    peer.vault("sys/seal", json!({})).await?;
    ensure!(matches!(store.destroy(&key).await, Err(StoreError::Unavailable(_))));
    Ok(())
}

#[tokio::test]
async fn kms() -> Outcome {
    let Some(peer) = Peer::start(Kind::Kms, "contract").await? else { return Ok(()) };
    let (store, key) = check(peer.home.path(), Kind::Kms).await?;
    let described = peer.kms("DescribeKey", json!({ "KeyId": key.rsplit('/').next() })).await?;
    ensure!(described.contains("\"PendingDeletion\""), "{described}");
    peer.signal(Signal::KILL)?;
    ensure!(matches!(store.destroy(&key).await, Err(StoreError::Unavailable(why)) if !why.contains("127.0.0.1")));
    Ok(())
}

#[tokio::test]
async fn pkcs11() -> Outcome {
    let Some(home) = token_home("pkcs11").await? else { return Ok(()) };
    check(&home, Kind::Hsm).await.map(drop)
}

#[tokio::test]
async fn a_token_that_was_away_works_again() -> Outcome {
    let Some(home) = token_home("a_token_that_was_away_works_again").await? else { return Ok(()) };
    let open = || anyhow::Ok(registry(&home.join("providers.toml"))?.get(NAME, 1)?);
    let (store, neighbour, secret) = (open()?, open()?, Secret::new([7; 32]));
    let present = fs::read_dir(home.join("tokens"))?.next().context("no token")??.path();
    let away = home.join("away");

    fs::rename(&present, &away)?;
    let early = store.create(id(1)).await;
    ensure!(matches!(early, Err(StoreError::Unavailable(_))), "{early:?}");
    fs::rename(&away, &present)?;
    let key = store.create(id(1)).await?;
    let wrapped = neighbour.wrap(&key, &context(1), &secret).await?;

    // An open session must not report the key as missing.
    fs::rename(&present, &away)?;
    let destroyed = store.destroy(&key).await;
    ensure!(matches!(destroyed, Err(StoreError::Unavailable(_))), "{destroyed:?}");
    fs::rename(&away, &present)?;
    // The two providers share the module, so its restart ended the sessions of both.
    for provider in [&store, &neighbour, &store] {
        ensure!(provider.unwrap(&key, &context(1), &wrapped).await?.expose() == secret.expose());
    }
    Ok(())
}

/// SoftHSM finds its tokens through the environment, so a test runs itself again in a child process. Only there does
/// this return the token's folder.
async fn token_home(test: &str) -> Outcome<Option<PathBuf>> {
    const HOME: &str = "BASCULE_TEST_TOKEN_HOME";
    if let Some(home) = env::var_os(HOME) {
        return Ok(Some(home.into()));
    }
    let Some(peer) = Peer::start(Kind::Hsm, "contract").await? else { return Ok(None) };
    let mut child = Command::new(env::current_exe()?);
    child
        .args(["--exact", &format!("providers::contract::{test}")])
        .env(HOME, peer.home.path())
        .env(SOFTHSM_CONF, peer.path("softhsm.conf"));
    let output = child.output()?;
    ensure!(output.status.success() && String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{output:?}");
    Ok(None)
}
