//! Logins to Vault, the renewal of tokens, and what the manual's policy allows.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use bascule_keyring::key_store::{Destruction, KeyStore, KeyStores};
use bascule_tests::Outcome;
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::json;

use super::contract::id;
use super::fake::{Answer, Fake, Keys, Site};
use super::peers::{Kind, NAME, Peer, registry};

/// The provider of account 1, whose token is renewed.
fn open(file: impl AsRef<Path>) -> Outcome<Arc<dyn KeyStore>> {
    let registry = Arc::new(registry(file.as_ref())?);
    tokio::spawn(Arc::clone(&registry).renew_logins());
    Ok(registry.get(NAME, 1)?)
}

#[tokio::test]
async fn the_policy_lets_no_node_delete_export_or_retire_a_key() -> Outcome {
    let Some(peer) = Peer::start(Kind::Vault, "vault_access").await? else { return Ok(()) };
    let (powerful, token) = (fs::read_to_string(peer.path("credentials"))?, peer.vault_token(&["bascule"]).await?);
    fs::write(peer.path("credentials"), &token)?;
    let store = open(peer.path("providers.toml"))?;
    let key = store.create(id(1)).await?;
    let name = key.rsplit('/').next().context("no name")?;
    for (path, input) in [
        ("config", json!({ "deletion_allowed": true })),
        ("config", json!({ "exportable": true })),
        ("config", json!({ "allow_plaintext_backup": true })),
        ("config", json!({ "min_decryption_version": 1 })),
        ("trim", json!({ "min_available_version": 1 })),
    ] {
        let answer = peer.vault_as(&token, &format!("transit/keys/{name}/{path}"), input.clone()).await;
        ensure!(answer.is_err_and(|error| error.to_string().contains("permission denied")), "{input}");
    }
    let error = store.destroy(&key).await.err().context("the key was deleted")?.to_string();
    ensure!(error.contains(&format!("an administrator of Vault must delete `{name}`")), "{error}");
    let is_renewed = async || {
        let facts = peer.vault("auth/token/lookup", json!({ "token": token })).await?;
        Ok(facts.contains("last_renewal_time").then_some(()))
    };
    until("the token in the file is renewed", WAIT_TIMEOUT, is_renewed).await?;

    fs::write(peer.path("credentials"), &powerful)?;
    store.destroy(&key).await?;
    let of_seal = peer.vault_as(&powerful, "transit/keys/bascule-seal-1/config", json!({ "deletion_allowed": true }));
    ensure!(of_seal.await.is_err_and(|error| error.to_string().contains("permission denied")));
    fs::write(peer.path("credentials"), &token)?;
    ensure!(store.destroy(&key).await? == Destruction::Done, "another's deletion was not confirmed");
    Ok(())
}

#[tokio::test]
async fn approle_replaces_a_revoked_token_and_a_wrong_secret_does_not_lock_the_role() -> Outcome {
    let Some(peer) = Peer::start(Kind::Vault, "vault_access").await? else { return Ok(()) };
    let secret = peer.use_approle().await?;
    fs::write(peer.path("credentials"), "hunter2")?;
    let store = open(peer.path("providers.toml"))?;
    for _ in 0..10 {
        let error = store.create(id(1)).await.err().context("it logged in")?.to_string();
        ensure!(error.contains("replace `secret_id_file`") && !error.contains("hunter2"), "{error}");
    }
    fs::write(peer.path("credentials"), secret)?;
    store.create(id(1)).await?;
    peer.vault("sys/leases/revoke-prefix/auth/approle", json!({ "sync": true })).await?;
    store.create(id(2)).await?;
    Ok(())
}

/// Vault is real, and the Kubernetes API that it asks is a fake.
#[tokio::test]
async fn kubernetes_logs_in_with_the_service_account() -> Outcome {
    let Some(peer) = Peer::start(Kind::Vault, "vault_access").await? else { return Ok(()) };
    let user = json!({ "username": "system:serviceaccount:events:bascule", "uid": "1" });
    let (site, review) = (Site::new()?, json!({ "status": { "authenticated": true, "user": user } }));
    let api = Fake::start(Some(site.tls.clone()), move |_| Answer::json(201, &review)).await?;
    let ca = fs::read_to_string(site.path("ca.pem"))?;
    let config = json!({ "kubernetes_host": api.url, "kubernetes_ca_cert": ca, "disable_local_ca_jwt": true });
    let role = json!({
        "bound_service_account_names": "bascule", "bound_service_account_namespaces": "events", "token_policies": "bascule",
    });
    peer.vault("sys/auth/pods", json!({ "type": "kubernetes" })).await?;
    peer.vault("auth/pods/config", config).await?;
    peer.vault("auth/pods/role/node", role).await?;
    peer.replace_token_file("auth = 'kubernetes'\nauth_mount = 'pods'\nrole = 'node'\njwt_file")?;
    let store = open(peer.path("providers.toml"))?;
    for (account, is_accepted) in [("other", false), ("bascule", true)] {
        let pod = json!({ "namespace": "events", "serviceaccount": { "name": account, "uid": "1" } });
        let parts = [json!({ "alg": "RS256" }), json!({ "kubernetes.io": pod }), json!("signature")];
        fs::write(peer.path("credentials"), parts.map(|it| BASE64_URL_SAFE_NO_PAD.encode(it.to_string())).join("."))?;
        let created = store.create(id(1)).await;
        ensure!(created.is_ok() == is_accepted, "{account}: {created:?}");
    }
    Ok(())
}

#[tokio::test]
async fn the_token_of_a_login_is_renewed() -> Outcome {
    let (site, keys) = (Site::new()?, Keys::default());
    let vault = Fake::start(Some(site.tls.clone()), move |request| match request.line.contains("/auth/") {
        true => Answer::json(200, &json!({ "auth": { "client_token": "issued", "lease_duration": 3 } })),
        false => keys.answer(Kind::Vault, request),
    });
    let vault = vault.await?;
    let store =
        open(site.configure(Kind::Vault, &vault, "auth = 'approle'\nrole_id = 'r'\nsecret_id_file = 'token'")?)?;
    let renewal = async || {
        store.create(id(1)).await?;
        Ok(vault.take_requests().into_iter().find(|request| request.line == "POST /v1/auth/token/renew-self"))
    };
    ensure!(until("the token is renewed", WAIT_TIMEOUT, renewal).await?.header("x-vault-token") == "issued");
    Ok(())
}

#[tokio::test]
async fn all_uses_in_a_process_try_a_rejected_secret_once() -> Outcome {
    let site = Site::new()?;
    let vault = Fake::start(Some(site.tls.clone()), |_| Answer::json(400, &json!({ "errors": ["invalid"] }))).await?;
    let providers = site.configure(Kind::Vault, &vault, "auth = 'approle'\nrole_id = 'r'\nsecret_id_file = 'token'")?;
    for _ in 0..3 {
        ensure!(open(providers.clone())?.create(id(1)).await.is_err());
    }
    ensure!(vault.take_requests().len() == 1);
    Ok(())
}
