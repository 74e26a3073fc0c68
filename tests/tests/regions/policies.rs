//! Tests how a bus's policy admits another region, and that a region-only bus keeps its events.

use anyhow::{Context as _, ensure};
use bascule_api::v1::{DeleteEventBusRequest, Target, UpdateEventBusRequest};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, signing, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow, trust};
use bascule_tests::regions::{ARRIVED, BUS, FORWARDER, FROM, PATTERN, Pair, TO, order};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use serde_json::json;

use crate::operator::shell::{contains, sh};

const SERVICE: &str = r#"{"Service":"events.amazonaws.com"}"#;

/// Waits until the status of a rule's targets has this text.
async fn shows(client: &Client, bus: &str, rule: &str, text: &str) -> Outcome {
    let mut status = String::new();
    let shown = wait::until(text, WAIT_TIMEOUT, async || {
        status = format!("{:?}", client.deliveries(bus, rule).await?);
        Ok(status.contains(text).then_some(()))
    })
    .await;
    shown.context(status)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarder_needs_a_regional_principal_and_a_bus_that_may_send() -> Outcome {
    let pair = Pair::start(1).await?;
    pair.link().await?;
    pair.forward().await?;
    let (near, far) = (pair.from.daemon()?, pair.to.daemon()?);
    let (sender, bus) = (format!("{FROM}:{ACCOUNT}"), pair.to.bus_arn(BUS));
    let grant =
        |principal: &str| format!("bascule bus permission add {BUS} --statement-id s --principal '{principal}'");
    let role = format!("arn:aws:iam:{sender}:role/{FORWARDER}");
    let explain = format!("bascule authz explain {role} events:PutEvents {bus}");

    // Neither the local account with the same number nor everyone includes the other region.
    pair.to.allow_puts(BUS, ACCOUNT).await?;
    sh(far, &grant("*"), 0)?;
    pair.put(2).await?;
    shows(&pair.from.client, BUS, FORWARDER, &role).await?;
    ensure!(pair.arrived_so_far().await?.is_empty());
    sh(far, &explain, 1)?;
    contains(&sh(far, &format!("! {}", grant(&format!("{TO}:{ACCOUNT}"))), 0)?, "own region")?;
    sh(far, &grant(&sender), 0)?;
    assert_eq!(pair.arrived().await?.len(), 2);
    contains(&sh(far, &explain, 0)?, "acceptance")?;
    contains(
        &sh(far, &format!("! {}", explain.replace(&format!("{TO}:{ACCOUNT}"), &format!("{TO}:111111111111"))), 0)?,
        "in your account",
    )?;
    contains(&sh(far, "bascule analyze external", 1)?, "OTHER_REGION")?;

    let write = |action: &str, principal: &str, resource: &str| {
        let condition = json!({"StringEquals": {"bascule:SourceRegion": FROM}});
        let statement = json!({"Effect": "Allow", "Principal": {"AWS": principal}, "Action": action, "Resource": resource, "Condition": condition});
        std::fs::write(far.home().join("policy.json"), json!({"Statement": statement}).to_string())
    };
    write("sqs:SendMessage", &sender, "*")?;
    contains(
        &sh(far, &format!("! bascule queue policy put {ARRIVED} --document policy.json"), 0)?,
        "only the policy of a bus",
    )?;
    sh(far, "bascule account settings --block-public-access true", 0)?;
    write("events:PutEvents", "*", &bus)?;
    contains(&sh(far, &format!("! bascule bus policy put {BUS} --document policy.json"), 0)?, "blocks public access")?;

    // The forwarder is older than the setting, so its events wait.
    contains(&sh(near, &format!("bascule bus update {BUS} --region-only"), 0)?, "wait")?;
    let refused = pair.from.client.targets(BUS, FORWARDER, vec![pair.forwarder("second", BUS)]).await;
    contains(&format!("{:?}", refused.err().context("the forwarder was stored")?), "region-only")?;
    let id = pair.put(1).await?.remove(0);
    shows(&pair.from.client, BUS, FORWARDER, "region-only").await?;
    let of_target = format!("--bus {BUS} --rule {FORWARDER} --id {FORWARDER}");
    contains(&sh(near, &format!("bascule target test {of_target}"), 1)?, "region-only")?;
    sh(near, &format!("bascule target resend {id} {of_target}"), 0)?;
    contains(&sh(near, &format!("bascule target health {of_target}"), 1)?, "region-only")?;
    ensure!(pair.arrived_so_far().await?.is_empty());
    assert_eq!(pair.counts().await?.pending, 2);
    sh(near, &format!("bascule bus update {BUS} --region-only=false"), 0)?;
    assert_eq!(pair.arrived().await?.len(), 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_only_bus_sends_only_to_buses_that_are_region_only_too() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    sh(&daemon, &format!("bascule bus create {BUS} --region-only && bascule bus create next"), 0)?;
    let role_arn = client.role("hop", &trust(SERVICE), &allow("events:PutEvents", "*")).await?;
    let hop = vec![Target { role_arn, ..target("hop", &format!("arn:aws:events:{FROM}:{ACCOUNT}:event-bus/next")) }];
    client.rule(BUS, "hop", PATTERN).await?;
    let refused = client.targets(BUS, "hop", hop.clone()).await;
    contains(&format!("{:?}", refused.err().context("the target was stored")?), "make that bus region-only too")?;
    sh(&daemon, "bascule bus update next --region-only", 0)?;
    client.targets(BUS, "hop", hop).await?;

    sh(&daemon, "bascule bus delete next && bascule bus create next", 0)?;
    let queue = client.queue("inbox").await?;
    client.rule("next", "all", PATTERN).await?;
    client.targets("next", "all", vec![target("inbox", &queue)]).await?;
    client.put_one(order("placed", "{}")).await?;
    shows(&client, BUS, "hop", "make that bus region-only too").await?;
    ensure!(client.drain("inbox").await?.is_empty());
    sh(&daemon, "bascule bus update next --region-only", 0)?;
    assert_eq!(client.drain_at_least("inbox", 1).await?.len(), 1);

    let hook = client.destination("hook", "https://127.0.0.1:1/", signing()).await?;
    contains(
        &sh(&daemon, &format!("bascule target put --bus {BUS} --rule hop --id hook --arn {hook}"), 0)?,
        "cannot tell where",
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn ending_region_only_needs_its_own_right_and_shows_in_a_plan() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let manager = principals.user("manager", &allow("events:*", "*")).await?;
    manager.bus(BUS).await?;
    let mut buses = manager.session().event_buses();
    let update = |region_only| UpdateEventBusRequest {
        name: BUS.to_owned(),
        description: Some("kept".to_owned()),
        region_only,
        ..Default::default()
    };
    // Older clients and the AWS endpoint do not send the field.
    for (sent, expected) in [(Some(false), false), (Some(true), true), (None, true)] {
        let bus = buses.update_event_bus(update(sent)).await?.into_inner().event_bus.context("no bus")?;
        assert_eq!(bus.region_only, expected, "{sent:?}");
    }
    let delete = DeleteEventBusRequest { name: BUS.to_owned(), ..Default::default() };
    for refused in
        [buses.update_event_bus(update(Some(false))).await.err(), buses.delete_event_bus(delete.clone()).await.err()]
    {
        contains(refused.context("the call was allowed")?.message(), "bascule:RemoveRegionOnly")?;
    }

    let file = format!("out/buses/{BUS}.yaml");
    contains(&sh(&daemon, &format!("bascule export out && cat {file}"), 0)?, "RegionOnly: true")?;
    sh(&daemon, "bascule plan out --detailed-exitcode", 0)?;
    contains(&sh(&daemon, &format!("sed -i /RegionOnly/d {file} && bascule plan out"), 0)?, "leave the region")?;
    sh(&daemon, "bascule apply out", 0)?;
    buses.delete_event_bus(delete).await?;

    // A plan judges a new target by the settings in the folder, and not by those in the cluster.
    let role = principals.operator().role("hop", &trust(SERVICE), &allow("events:PutEvents", "*")).await?;
    let hop = json!({"Id": "t", "Arn": format!("arn:aws:events:{FROM}:{ACCOUNT}:event-bus/default"), "RoleArn": role});
    let rules = json!([{"Name": "r", "EventPattern": {"source": ["a"]}, "Targets": [hop]}]);
    std::fs::create_dir(daemon.home().join("new"))?;
    for (region_only, script) in [
        (true, "! bascule plan new && bascule bus create kept --region-only"),
        (false, "bascule plan new && bascule apply new"),
    ] {
        let bus = json!({"EventBus": {"Name": "kept", "RegionOnly": region_only, "Rules": rules}});
        std::fs::write(daemon.home().join("new/kept.yaml"), bus.to_string())?;
        contains(&sh(&daemon, script, 0)?, if region_only { "is region-only" } else { "leave the region" })?;
    }
    Ok(())
}
