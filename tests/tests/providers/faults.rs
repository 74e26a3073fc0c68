//! Single errors, redirects and lag at Vault and KMS.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, ensure};
use bascule_keyring::key_store::{Destruction, KeyStore, StoreError};
use bascule_keyring::secret::Secret;
use bascule_tests::Outcome;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use serde_json::json;

use super::contract::{context, id};
use super::fake::{Answer, Fake, Keys, Site, TOKEN};
use super::peers::{Kind, NAME};
use super::setup::{await_key, cli, start_destruction};

fn status(status: u16) -> Answer {
    Answer::Status(status, String::new())
}

/// Creates, uses and destroys a key.
async fn lifecycle(store: &dyn KeyStore, number: u8) -> Outcome {
    let (key, secret) = (store.create(id(number)).await?, Secret::new([7; 32]));
    let wrapped = store.wrap(&key, &context(1), &secret).await?;
    ensure!(store.unwrap(&key, &context(1), &wrapped).await?.expose() == secret.expose());
    ensure!(store.destroy(&key).await? == Destruction::Done);
    Ok(store.remove_marker(&key).await?)
}

/// Lets each request of a key's life fail in turn.
async fn survive(kind: Kind, fault: Answer) -> Outcome {
    let site = Site::new()?;
    let (server, keys) = site.provider(kind).await?;
    let store = site.store(kind, &server, "")?;
    lifecycle(&*store, 0).await?;
    let usual = server.take_requests();
    for (position, request) in usual.iter().enumerate() {
        let case = format!("{fault:?} at {} {}", request.line, request.header("x-amz-target"));
        server.script([vec![Answer::Usual; position], vec![fault.clone()]].concat());
        lifecycle(&*store, u8::try_from(position + 1)?).await.context(case.clone())?;
        ensure!(server.take_requests().len() >= usual.len(), "{case}: a step was left out");
    }
    // Only KMS names its keys itself, so only there does a lost response leave one.
    let left = usize::from(kind == Kind::Kms && matches!(fault, Answer::Lost));
    ensure!(keys.names().len() == left, "{fault:?} left {:?}", keys.names());
    Ok(())
}

#[tokio::test]
async fn one_failure_of_any_request_fails_no_call() -> Outcome {
    let redirect = Answer::Redirect("/v1/x".to_owned());
    let both = [status(429), status(500), status(503), redirect, Answer::HangUp, Answer::Lost];
    let codes = ["ThrottlingException", "KMSInternalException", "UnrecognizedClientException"];
    let vault = both.iter().cloned().chain([status(403), status(412)]).map(|fault| survive(Kind::Vault, fault));
    let kms = both.iter().cloned().chain(codes.map(Answer::kms_error)).map(|fault| survive(Kind::Kms, fault));
    futures_util::future::try_join_all(vault.chain(kms)).await.map(drop)
}

#[tokio::test]
async fn lasting_failures_end_after_a_limited_number_of_requests() -> Outcome {
    for (kind, fault, requests, is_refusal) in [
        (Kind::Vault, status(500), 6, false),
        (Kind::Vault, status(403), 3, true),
        (Kind::Vault, status(400), 1, true),
        (Kind::Kms, Answer::kms_error("ThrottlingException"), 6, false),
        (Kind::Kms, Answer::kms_error("AccessDeniedException"), 3, true),
        (Kind::Kms, Answer::Lost, 2, false),
    ] {
        let site = Site::new()?;
        let (server, _) = site.provider(kind).await?;
        server.script(vec![fault.clone(); 100]);
        let error = site.store(kind, &server, "")?.create(id(1)).await.err().context("it succeeded")?;
        let seen = (server.take_requests().len(), matches!(error, StoreError::Refused(_)));
        ensure!(seen == (requests, is_refusal), "{fault:?}: {seen:?}, {error}");
    }
    Ok(())
}

#[tokio::test]
async fn a_new_key_is_awaited_also_by_a_node_that_did_not_create_it() -> Outcome {
    let vault_error = |status, errors: &[&str]| Answer::json(status, &json!({ "errors": errors }));
    let check = async |kind: Kind, at_wrap: Vec<Answer>, at_unwrap: Answer| -> Outcome {
        let (site, secret) = (Site::new()?, Secret::new([7; 32]));
        let (server, _) = site.provider(kind).await?;
        let key = site.store(kind, &server, "")?.create(id(1)).await?;
        let other_node = site.store(kind, &server, "")?;
        server.script(at_wrap);
        let wrapped = other_node.wrap(&key, &context(1), &secret).await?;
        server.script(vec![at_unwrap; 4]);
        other_node.unwrap(&key, &context(1), &wrapped).await?;
        Ok(())
    };
    // Behind a load balancer, one server may know the key while the next does not.
    let (unknown, denied) = (vault_error(404, &[]), vault_error(403, &["permission denied"]));
    let standbys = vec![unknown.clone(), Answer::Usual, denied, unknown.clone(), unknown];
    check(Kind::Vault, standbys, vault_error(400, &["encryption key not found"])).await?;
    let [not_found, invalid] = ["NotFoundException", "KMSInvalidStateException"].map(Answer::kms_error);
    check(Kind::Kms, vec![not_found; 4], invalid).await
}

#[tokio::test]
async fn only_a_listed_server_with_a_trusted_certificate_gets_the_token() -> Outcome {
    let (site, stranger) = (Site::new()?, Site::new()?);
    let check = async |target: &Fake, is_listed: bool| -> Outcome<bool> {
        let location = format!("{}/another/path", target.url);
        let standby = Fake::start(Some(site.tls.clone()), move |_| Answer::Redirect(location.clone())).await?;
        let listed = format!("redirect_endpoints = ['{}']", target.url.replace("http:", "https:"));
        let store = site.store(Kind::Vault, &standby, if is_listed { listed.as_str() } else { "" })?;
        Ok(lifecycle(&*store, 1).await.is_ok())
    };
    let (active, _) = site.provider(Kind::Vault).await?;
    ensure!(check(&active, true).await?, "the redirect to a listed server was not followed");
    ensure!(active.take_requests().iter().all(|request| request.header("x-vault-token") == TOKEN));

    let (untrusted, _) = stranger.provider(Kind::Vault).await?;
    let plain = Fake::start(None, |_| status(200)).await?;
    for (target, is_listed) in [(active, false), (untrusted, true), (plain, true)] {
        ensure!(!check(&target, is_listed).await? && target.take_requests().is_empty(), "{}", target.url);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_just_after_vault_deleted_a_key_does_not_stop_its_destruction() -> Outcome {
    let (site, keys, is_cut_off) = (Site::new()?, Keys::default(), Arc::new(AtomicBool::new(true)));
    let (served, cut_off) = (keys.clone(), Arc::clone(&is_cut_off));
    let is_deleted = |keys: &Keys| matches!(&keys.names()[..], [only] if only.ends_with("-destroyed"));
    let vault = Fake::start(Some(site.tls.clone()), move |request| {
        let is_lost = || is_deleted(&served) && cut_off.load(Ordering::SeqCst);
        let answer = if is_lost() { Answer::HangUp } else { served.answer(Kind::Vault, request) };
        if is_lost() { Answer::HangUp } else { answer }
    });
    let vault = vault.await?;
    let file = site.configure(Kind::Vault, &vault, "token_file = 'token'")?;
    let mut daemon = Daemon::start(&Options::default().set(&format!("keys.providers={}", file.display())))?;
    cli(&daemon, &format!("encryption-key create k --provider {NAME}"))?;
    start_destruction(&daemon, "k")?;
    until("Vault deletes the key", WAIT_TIMEOUT, async || Ok(is_deleted(&keys).then_some(()))).await?;
    ensure!(cli(&daemon, "encryption-key describe k")?["State"] == "DESTROYING");
    daemon.kill9()?;
    is_cut_off.store(false, Ordering::SeqCst);
    daemon.start_again()?;
    await_key(&daemon, "k", "State", "DESTROYED").await?;
    until("the marker is removed", WAIT_TIMEOUT, async || Ok(keys.names().is_empty().then_some(()))).await?;
    daemon.end()
}
