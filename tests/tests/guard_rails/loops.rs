//! Tests the warnings about loops between buses.

use anyhow::ensure;
use bascule_api::v1::{PutPermissionRequest, Target};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow, trust};

use crate::operator::shell::{contains, sh};

const SHOP: &str = r#"{"source":["shop"]}"#;
const BANK: &str = r#"{"source":["bank"]}"#;

async fn role(client: &Client) -> Outcome<String> {
    client.role("forward", &trust(r#"{"Service":"events.amazonaws.com"}"#), &allow("events:PutEvents", "*")).await
}

fn bus_arn(account: &str, name: &str) -> String {
    format!("arn:aws:events:us-east-1:{account}:event-bus/{name}")
}

/// Creates a bus with a rule `from-BUS` that forwards to another bus.
async fn forward(client: &Client, role: &str, bus: &str, to: &str) -> Outcome {
    let rule = format!("from-{bus}");
    client.bus(bus).await?;
    client.rule(bus, &rule, SHOP).await?;
    client.targets(bus, &rule, vec![Target { role_arn: role.to_owned(), ..target("t", to) }]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_that_closes_a_loop_names_its_path() -> Outcome {
    let node = Daemon::start(&Options::small())?;
    let client = Client::operator(&node).await?;
    let role = role(&client).await?;
    for (bus, to) in [("a", "b"), ("b", "default"), ("x", "y"), ("y", "x")] {
        forward(&client, &role, bus, &bus_arn(ACCOUNT, to)).await?;
    }
    let put_target =
        |to: &str| format!("target put --rule r --id {to} --arn {} --role-arn {role}", bus_arn(ACCOUNT, to));
    for (line, expected) in [
        (format!("rule put r --pattern '{SHOP}'"), false),
        (put_target("x"), false),
        (put_target("a") + " --validate-only", true),
        (put_target("a"), true),
        (format!("rule put r --pattern '{BANK}'"), false),
        (format!("rule put r --pattern '{SHOP}' --validate-only -o json"), true),
        (format!("rule put r --pattern '{SHOP}' --state disabled"), false),
        ("rule enable r".to_owned(), true),
        ("rule disable from-b --bus b".to_owned(), false),
        ("rule enable r".to_owned(), false),
    ] {
        let output = sh(&node, &format!("bascule {line}"), 0)?;
        let path = "`default` (rule `r`) -> `a` (rule `from-a`) -> `b` (rule `from-b`) -> `default`";
        assert_eq!([output.contains("loop"), output.contains(path)], [expected; 2], "{line}: {output}");
    }
    contains(&sh(&node, "bascule rule enable from-b --bus b -o json", 0)?, "BUS_LOOP")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loop_reveals_no_name_or_pattern_of_another_account() -> Outcome {
    const OTHER: &str = "111111111111";
    let node = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&node).await?;
    let (own, other) = (principals.operator(), principals.account(OTHER, "").await?);
    let their_role = role(&other).await?;
    forward(own, &role(own).await?, "a", &bus_arn(OTHER, "shared")).await?;
    forward(&other, &their_role, "shared", &bus_arn(OTHER, "hidden")).await?;
    forward(&other, &their_role, "hidden", &bus_arn(ACCOUNT, "a")).await?;
    let put_rule =
        |pattern: &str| sh(&node, &format!("bascule rule put from-a --bus a --pattern '{pattern}' -o json"), 0);
    for (owner, bus, sender) in [(own, "a", OTHER), (&other, "shared", ACCOUNT)] {
        ensure!(!put_rule(SHOP)?.contains("loop"), "a loop is reported before `{bus}` admits the sender");
        let request = PutPermissionRequest {
            event_bus_name: bus.to_owned(),
            action: "events:PutEvents".to_owned(),
            principal: sender.to_owned(),
            statement_id: "sender".to_owned(),
            ..Default::default()
        };
        owner.session().event_buses().put_permission(request).await?;
    }
    for pattern in [SHOP, BANK] {
        let output = put_rule(pattern)?;
        contains(&output, "`a` (rule `from-a`) -> another account -> `a`")?;
        ensure!(!output.contains("hidden") && !output.contains("from-shared"), "{output}");
    }
    Ok(())
}
