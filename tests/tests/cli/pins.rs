//! Tests that a validator's pinned version means the same in every cluster that its folder is applied to.

use std::fs;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::daemon::{Daemon, Options};

use super::full_export::terminal;
use super::schemas::{answer, check, steps};
use super::terminal::{Terminal, files};

const ARN: &str = "arn:aws:schemas:us-east-1:000000000000:schema/shop/Order";
const ORDER: &str = "Order --registry shop";

/// Gives the schema a version that requires each of these keys, and then requires compatibility.
fn add_versions(terminal: &Terminal, keys: &str) -> Outcome {
    terminal.expect_exit("registry create shop", 0)?;
    for (at, key) in keys.chars().enumerate() {
        let verb = if at == 0 { "create" } else { "update" };
        terminal
            .expect_exit(&format!(r#"schema {verb} {ORDER} --type 2020-12 --content {{"required":["{key}"]}}"#), 0)?;
    }
    terminal.expect_exit(&format!("schema update {ORDER} --compatibility full"), 0).map(drop)
}

/// The keys that make an event of each source valid.
fn accepted(terminal: &Terminal) -> Outcome<String> {
    let mut found = Vec::new();
    for source in ["old", "same", "newest", "follows"] {
        let entry = |key| format!(r#"{{"Source":"{source}","DetailType":"t","Detail":{{"{key}":1}}}}"#);
        for key in "abcd".chars() {
            if terminal.run("event put --validate-only --file -", &entry(key))?.code == Some(0) {
                found.push(format!("{source}:{key}"));
            }
        }
    }
    Ok(found.join(" "))
}

#[test]
fn an_export_validates_the_same_events_whatever_versions_the_cluster_has() -> Outcome {
    let first = Daemon::start(&Options::small())?;
    let from = terminal(&first)?;
    add_versions(&from, "abcbd")?;
    from.expect_exit(&format!("schema delete-version {ORDER} --schema-version 1"), 0)?;
    for (name, version) in [("old", 3), ("same", 2), ("newest", 5), ("follows", 0)] {
        from.expect_exit(
            &format!("validator create {name} --source {name} --schema-arn {ARN} --schema-version {version}"),
            0,
        )?;
    }
    let folder = from.path("folder");
    let at = folder.display();
    check(&from, &[(&format!("export {at}"), 0, "validators: 4"), (&format!("plan {at}"), 0, "nothing to do")])?;
    assert_eq!(accepted(&from)?, "old:c same:b newest:d follows:d");
    // No schema, other content under the same numbers, and all content under other numbers.
    for (keys, version_count) in [("", 3), ("aad", 5), ("cbad", 4)] {
        let other = Daemon::start(&Options::small())?;
        let to = terminal(&other)?;
        if !keys.is_empty() {
            add_versions(&to, keys)?;
        }
        assert_eq!(steps(&to, &format!("plan {at}"))?, steps(&to, &format!("apply {at}"))?, "{keys}");
        let again = to.path("again");
        check(&to, &[(&format!("plan {at}"), 0, "nothing to do"), (&format!("export {}", again.display()), 0, "")])?;
        assert_eq!((files(&again)?, accepted(&to)?), (files(&folder)?, accepted(&from)?), "{keys}");
        assert_eq!(answer(&to, &format!("schema describe {ORDER}"), 0)?["VersionCount"], version_count, "{keys}");
    }
    Ok(())
}

#[test]
fn a_version_that_cannot_be_pinned_changes_nothing() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let terminal = terminal(&daemon)?;
    add_versions(&terminal, "ab")?;
    terminal.expect_exit(&format!("validator create follows --source follows --schema-arn {ARN}"), 0)?;
    let folder = terminal.path("folder");
    fs::create_dir(&folder)?;
    let schema = |key: &str| {
        let content = format!("Type: JSONSchema2020-12, Content: {{required: [{key}]}}");
        format!("Schemas: [{{RegistryName: shop, SchemaName: Order, Compatibility: FULL, {content}}}]")
    };
    let pin = |content: &str| format!("PinnedSchema: {{Type: JSONSchema2020-12, Content: {content}}}");
    let write = |more: &str, version: &str| {
        let validator = format!("Name: v, EventBusArn: default, Source: s, DetailType: t, SchemaArn: '{ARN}'");
        fs::write(folder.join("all.yaml"), format!("{more}\nValidators: [{{{validator}, {version}}}]"))
    };
    for (more, version, exit, part) in [
        ("Queues: [{Name: q}]".to_owned(), pin("{required: [c]}"), 3, "add the schema to the folder"),
        (schema("b") + "\nQueues: [{Name: q}]", "SchemaVersion: 3".to_owned(), 3, "its newest will be 2"),
        (schema("c"), "SchemaVersion: 4".to_owned(), 3, "its newest will be 3"),
        (schema("c"), pin("{required: [d]}"), 3, "FULL compatibility"),
        (schema("b"), pin("{type: 7}"), 3, "type"),
        (schema("b"), pin("{}") + ", SchemaVersion: 1", 2, "cannot be combined"),
    ] {
        write(&more, &version)?;
        for verb in ["plan", "apply"] {
            check(&terminal, &[(&format!("{verb} {}", folder.display()), exit, part)])?;
        }
        let stored = answer(&terminal, &format!("schema describe {ORDER}"), 0)?;
        ensure!(stored["VersionCount"] == 2 && stored["Compatibility"] == "FULL", "{stored}");
        terminal.expect_exit("queue describe q", 3)?;
    }
    for (version, part) in [("SchemaVersion: 1".to_owned(), "may have other content"), (pin("{}"), "for a moment")] {
        write(&schema("b"), &version)?;
        check(&terminal, &[(&format!("plan {}", folder.display()), 0, part)])?;
    }
    Ok(())
}
