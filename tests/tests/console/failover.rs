//! A session goes on when its node is lost, and all that ends it on one node ends it on the others.

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::RevokeCertificateRequest;
use bascule_tests::browser::Browser;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow, document, trust};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, audit, command};

use super::actions::CONSOLE_ON;

const CREATE_QUEUE: &str = "/do/put-queue";

async fn log_out(browser: &Browser) -> Outcome {
    let page = browser.get("/buses").await?;
    let sent = browser.send("/logout", Some(&[("form_token", page.hidden("form_token"))]), &[]).await?;
    ensure!(sent.status == 303, "{}", sent.text());
    Ok(())
}

async fn await_buses(browser: &Browser) -> Outcome {
    let lists = async || Ok(browser.get("/buses").await?.link("default").ok());
    wait::until("the session lists the buses", WAIT_TIMEOUT, lists).await.map(drop)
}

async fn is_out(browser: &Browser) -> Outcome<bool> {
    let page = browser.get("/buses").await?;
    Ok(page.status == 303 || page.text().contains("Your session has ended"))
}

async fn await_out(browser: &Browser) -> Outcome {
    wait::until("the session ends", WAIT_TIMEOUT, async || Ok(is_out(browser).await?.then_some(()))).await
}

/// Nothing but the whole cookie together with its own path continues a session.
async fn ensure_needs_both(browser: &Browser, other: &Browser) -> Outcome {
    let (token, ticket) = browser.cookie.rsplit_once('.').context("the cookie has no ticket")?;
    let others_token = other.cookie.rsplit_once('.').context("the cookie has no ticket")?.0;
    for (cookie, path) in [
        (browser.cookie.clone(), ""),
        (browser.cookie.clone(), other.session_path.as_str()),
        (token.to_owned(), &browser.session_path),
        (format!("{token}.{}", &ticket[..ticket.len() - 4]), &browser.session_path),
        (format!("{others_token}.{ticket}"), &browser.session_path),
    ] {
        let mut partial = browser.clone();
        (partial.cookie, partial.session_path) = (cookie, path.to_owned());
        let page = partial.get("/buses").await?;
        ensure!(page.status == 303 || page.text().contains("not of your session"), "{path}: {}", page.text());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_survives_the_loss_of_its_node_and_still_ends() -> Outcome {
    let mut nodes = Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(3).set(CONSOLE_ON) }).await?;
    let (principals, second, third) =
        (TestPrincipals::of(nodes.node(1)?).await?, nodes.client(2).await?, nodes.client(3).await?);
    let (operator, rights) = (principals.operator(), document(&[("Allow", "*", "*"), ("Deny", "sqs:ListQueues", "*")]));
    let context = principals.user_by(operator, "ada", &rights).await?;
    let role = operator.role("shift", &trust(&format!(r#"{{"AWS":"{ACCOUNT}"}}"#)), &allow("*", "*")).await?;
    let ada = Browser::of(&Client::connect(&context).await?).await?;
    let of_role = Browser::of(&operator.assume(&role, "night").await?).await?;
    let (early, late, last) =
        (Browser::of(operator).await?, Browser::of(operator).await?, Browser::of(operator).await?);
    let (form, early_on_2) = (ada.get(CREATE_QUEUE).await?, early.at_node_of(&second).await?);
    await_buses(&early_on_2).await?;
    log_out(&early).await?;
    await_out(&early_on_2).await?;
    // Node 2 forgets what it has learned from the audit log of node 1.
    nodes.node_mut(2)?.kill9()?;
    nodes.node_mut(2)?.start_again()?;
    nodes.whole(WAIT_TIMEOUT * 2).await?;
    let second = nodes.client(2).await?;
    let early_on_2 = early.at_node_of(&second).await?;
    let (ada, ada_on_3) = (ada.at_node_of(&second).await?, ada.at_node_of(&third).await?);
    let (of_role, late_on_3) = (of_role.at_node_of(&second).await?, late.at_node_of(&third).await?);
    let late = late.at_node_of(&second).await?;

    nodes.node_mut(1)?.kill9()?;
    ensure_needs_both(&ada, &late).await?;
    for browser in [&ada, &of_role, &late, &late_on_3] {
        await_buses(browser).await?;
    }
    ensure!(is_out(&early_on_2).await?, "the logout was lost with its node");
    ada.get("/queues").await?.ensure_shows("Not allowed")?;
    ensure!(of_role.get("/queues").await?.html.contains("assumed-role/shift/night"), "the role was lost");
    ada.get(CREATE_QUEUE).await?;
    let repeated = ada.submit(&form, &[("name", "jobs"), ("confirm", "yes")]).await?;
    repeated.ensure_shows("already sent, or is too old")?;
    ada.confirm(&repeated, &[("name", "jobs")]).await?.ensure_shows("The queue jobs was created")?;
    let record = audit::lookup(second.session(), &[("Username", "ada"), ("EventName", "ListEventBuses")]).await?;
    ensure!(record[0]["userIdentity"]["origin"].as_str().is_some_and(|it| it.ends_with("/ada")), "{record:#?}");

    log_out(&late).await?;
    await_out(&late_on_3).await?;
    let certificate = String::from_utf8(context.cert)?;
    second
        .session()
        .certificates()
        .revoke_certificate(RevokeCertificateRequest { certificate, ..Default::default() })
        .await?;
    await_out(&ada_on_3).await?;
    await_out(&ada).await?;
    let revoked = command::run_with_context(&nodes.node(2)?.context_path(), &["role", "revoke-sessions", "shift"])?;
    ensure!(revoked.code == Some(0), "{revoked:?}");
    await_out(&of_role).await?;

    nodes.node_mut(1)?.start_again()?;
    nodes.whole(WAIT_TIMEOUT * 2).await?;
    let first = nodes.client(1).await?;
    await_buses(&last.at_node_of(&first).await?).await?;
    for browser in [early, late, ada, of_role] {
        ensure!(is_out(&browser.at_node_of(&first).await?).await?, "a session came back with the node");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_keeps_sessions_and_logouts() -> Outcome {
    let mut daemon = Daemon::start(&Options::small())?;
    let printed = daemon.log_tail().lines().find_map(|line| Some(line.strip_prefix("Console: ")?.to_owned()));
    let kept = Browser::open(&printed.context("`dev` printed no link")?).await?.0;
    let principals = TestPrincipals::of(&daemon).await?;
    let ended = Browser::of(principals.operator()).await?;
    let of_deleted = Browser::of(&principals.user("ada", &allow("*", "*")).await?).await?;
    log_out(&ended).await?;
    command::run_json(&daemon, &["user", "delete", "ada"])?;
    let reserved = command::run_json(&daemon, &["user", "identity", "reserved"])?;
    let identity = reserved["ReservedIdentities"][0]["Identity"].as_str().context("nothing is reserved")?;
    command::run_json(&daemon, &["user", "create", "ada", "--identity", identity, "--attach", "BasculeAdministrator"])?;

    daemon.kill9()?;
    daemon.start_again()?;
    let client = Client::operator(&daemon).await?;
    await_buses(&kept.at_node_of(&client).await?).await?;
    ended.at_node_of(&client).await?.get("/buses").await?.ensure_shows("it was logged out")?;
    ensure!(is_out(&of_deleted.at_node_of(&client).await?).await?, "a new user inherited the session");
    let logouts = audit::lookup(client.session(), &[("EventName", "ConsoleLogout")]).await?;
    ensure!(logouts.len() == 1 && logouts[0]["userIdentity"]["arn"].is_string(), "{logouts:#?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_continued_session_ends_when_its_ca_is_retired() -> Outcome {
    ends_when_retired("ca").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_continued_session_ends_when_the_key_of_its_cookie_is_retired() -> Outcome {
    ends_when_retired("root-key").await
}

async fn ends_when_retired(what: &str) -> Outcome {
    let mut nodes = Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(1).set(CONSOLE_ON) }).await?;
    let browser = Browser::of(&nodes.client(1).await?).await?;
    nodes.node_mut(1)?.kill9()?;
    nodes.node_mut(1)?.start_again()?;
    let browser = browser.at_node_of(&nodes.client(1).await?).await?;
    await_buses(&browser).await?;
    command::run_json(nodes.node(1)?, &["cluster", "rotation", "start", what])?;
    command::run_json(nodes.node(1)?, &["cluster", "rotation", "status", "--wait", "120"])?;
    await_buses(&browser).await?;
    command::run(nodes.node(1)?, &["cluster", "rotation", "retire", "--yes", "--force"])?;
    await_out(&browser).await
}
