//! Links, sessions and forms: who gets in, for how long, and what the audit log says.

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::RevokeCertificateRequest;
use bascule_tests::browser::{Browser, link_for};
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow, trust};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, audit, command};

const DISABLE: &str = "/do/disable-rule?rule=orders";

#[tokio::test(flavor = "multi_thread")]
async fn a_link_works_once_and_every_attempt_is_recorded() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let printed = daemon.log_tail().lines().find_map(|line| Some(line.strip_prefix("Console: ")?.to_owned()));
    let created = command::run_json(&daemon, &["console"])?["Url"].as_str().map(str::to_owned);
    for link in [printed.context("`dev` printed no link")?, created.context("the CLI printed no link")?] {
        let (browser, _) = Browser::open(&link).await?;
        browser.get("/").await?.ensure_shows("No problem was found")?;
        let (stranger, refused) = Browser::open(&link).await?;
        refused.ensure_shows("already used")?;
        let overview = stranger.get("/").await?;
        ensure!(refused.status == 403 && overview.headers["location"] == "/login", "{overview:?}");
        let records = audit::lookup(client.session(), &[]).await?;
        ensure!(!format!("{records:?}").contains(&link[link.len() - 64..]), "a record has the token");
    }
    let logins = audit::lookup(client.session(), &[("EventName", "ConsoleLogin")]).await?;
    let administrator = format!("arn:aws:iam::{ACCOUNT}:user/administrator");
    let succeeded = logins.iter().filter(|it| it["userIdentity"]["arn"] == administrator && it["errorCode"].is_null());
    ensure!(succeeded.count() == 2 && logins.iter().any(|it| it["errorCode"] == "UNAUTHENTICATED"), "{logins:#?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_has_the_current_rights_and_ends_with_its_credentials() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let operator = principals.operator();
    let context = principals.user_by(operator, "ada", &allow("bascule:CreateConsoleLink", "*")).await?;
    let browser = Browser::of(&Client::connect(&context).await?).await?;
    browser.get("/buses").await?.ensure_shows("Not allowed")?;
    browser.get("/dead-letters").await?.ensure_shows("The buses cannot be listed")?;
    operator.allow("ada", &allow("events:ListEventBuses", "*")).await?;
    browser.get("/buses").await?.link("default")?;
    let record = audit::lookup(operator.session(), &[("Username", "ada"), ("EventName", "ListEventBuses")]).await?;
    let (identity, more) = (&record[0]["userIdentity"], &record[0]["additionalEventData"]);
    ensure!(
        more["listener"] == "console" && identity["origin"].as_str().is_some_and(|it| it.ends_with("/ada")),
        "{record:#?}"
    );

    let certificate = String::from_utf8(context.cert)?;
    operator
        .session()
        .certificates()
        .revoke_certificate(RevokeCertificateRequest { certificate, ..Default::default() })
        .await?;
    let ended = async || Ok(browser.get("/buses").await?.text().contains("Your session has ended").then_some(()));
    wait::until("the session ends", WAIT_TIMEOUT, ended).await?;
    ensure!(browser.get("/buses").await?.status == 303, "the session still exists");

    let trusted = trust(&format!(r#"{{"AWS":"arn:aws:iam::{ACCOUNT}:root"}}"#));
    let role = operator.role("narrow", &trusted, &allow("bascule:CreateConsoleLink", "*")).await?;
    let browser = Browser::of(&operator.assume(&role, "shift").await?).await?;
    let page = browser.get("/buses").await?;
    ensure!(page.html.contains("assumed-role/narrow/shift") && page.text().contains("Not allowed"), "{}", page.html);
    let unused = link_for(&operator.assume(&role, "shift").await?).await?;
    command::run_json(&daemon, &["role", "revoke-sessions", "narrow"])?;
    ensure!(Browser::open(&unused).await?.1.status == 403, "a revoked session logged in");
    browser.get("/buses").await?.ensure_shows("Your session has ended")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_user_with_the_same_certificate_inherits_no_session() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (everything, trusted) = (allow("*", "*"), trust(&format!(r#"{{"AWS":"{ACCOUNT}"}}"#)));
    let role = principals.operator().role("wide", &trusted, &everything).await?;
    let ada = principals.user("ada", &everything).await?;
    let session = ada.assume(&role, "first").await?.assume(&role, "renewed").await?;
    let (browsers, unused) = ([Browser::of(&ada).await?, Browser::of(&session).await?], link_for(&ada).await?);

    command::run_json(&daemon, &["user", "delete", "ada"])?;
    let reserved = command::run_json(&daemon, &["user", "identity", "reserved"])?;
    let identity = reserved["ReservedIdentities"][0]["Identity"].as_str().context("nothing is reserved")?;
    command::run_json(&daemon, &["user", "create", "ada", "--identity", identity, "--attach", "BasculeAdministrator"])?;
    ensure!(session.assume(&role, "again").await.is_err(), "the session renewed itself");
    ensure!(Browser::open(&unused).await?.1.status == 403, "the deleted user's link logged in");
    for browser in browsers {
        browser.get("/buses").await?.ensure_shows("Your session has ended")?;
    }
    Browser::of(&ada.assume(&role, "new").await?).await?.get("/buses").await?.link("default")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_confirmed_form_of_the_session_changes_anything() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.rule("", "orders", r#"{"source":["a"]}"#).await?;
    let (browser, other) = (Browser::of(&client).await?, Browser::of(&client).await?);
    let (page, others) = (browser.get(DISABLE).await?, other.get(DISABLE).await?);
    let (token, confirm, long) = (("form_token", page.hidden("form_token")), ("confirm", "yes"), "x".repeat(50_000));
    for (form, headers, status, says) in [
        (vec![confirm], vec![], 403, "from another site"),
        (vec![confirm, ("form_token", others.hidden("form_token"))], vec![], 403, "from another site"),
        (vec![confirm, token], vec![("sec-fetch-site", "same-site")], 403, "from another site"),
        (vec![confirm, token], vec![("origin", "http://127.0.0.1:1")], 403, "from another site"),
        (vec![confirm, token], vec![], 200, "already sent, or is too old"),
        (
            vec![confirm, token, ("form_id", page.hidden("form_id"))],
            vec![("hx-request", "true")],
            200,
            "will be disabled",
        ),
        (vec![token], vec![], 200, "will be disabled"),
        (vec![confirm, token, ("more", &long)], vec![], 413, "limit of 131072 bytes"),
    ] {
        let sent = browser.send(DISABLE, Some(&form), &headers).await?;
        sent.ensure_shows(says)?;
        ensure!(sent.status == status, "{headers:?}: {}", sent.status);
    }
    browser.get(&format!("{DISABLE}&confirm=yes&form_token={}", page.hidden("form_token"))).await?;
    ensure!(command::run_json(&daemon, &["rule", "describe", "orders"])?["State"] == "ENABLED");
    browser.confirm(&page, &[]).await?.ensure_shows("The rule was disabled.")?;
    browser.submit(&page, &[confirm]).await?.ensure_shows("already sent")?;

    browser.send("/logout", Some(&[token]), &[]).await?;
    browser.submit(&page, &[confirm]).await?.ensure_shows("Your session has ended. Nothing was changed.")?;
    ensure!(other.get("/").await?.status == 200, "the logout ended another session");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_has_no_console_unless_it_is_turned_on() -> Outcome {
    let nodes = Nodes::form(&Plan::zones(1)).await?;
    let refused = command::run(nodes.node(1)?, &["console"])?;
    ensure!(refused.code != Some(0) && refused.errors.contains("set `listen.console`"), "{refused:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cookie_alone_opens_no_session() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.rule("", "orders", r#"{"source":["a"]}"#).await?;
    let (browser, other) = (Browser::of(&client).await?, Browser::of(&client).await?);
    let (form, own) = (browser.get(DISABLE).await?, browser.session_path.as_str());
    for path in ["", "/s/", &own[..own.len() - 1], &other.session_path] {
        let mut thief = browser.clone();
        path.clone_into(&mut thief.session_path);
        let page = thief.get("/bus").await?;
        page.ensure_shows("not of your session")?;
        ensure!(!page.html.contains("orders") && !format!("{page:?}").contains(own), "{page:?}");
        assert_eq!(thief.submit(&form, &[("confirm", "yes")]).await?.status, 403);
    }
    ensure!(command::run_json(&daemon, &["rule", "describe", "orders"])?["State"] == "ENABLED");
    browser.get("/bus").await?.ensure_shows("orders")
}
