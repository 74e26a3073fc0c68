//! Tests `bascule registry` and `bascule schema`, and registries and schemas in folders.

use std::fs;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{TestPrincipals, document};
use serde_json::{Value, json};

use super::full_export::{settings_of, terminal};
use super::terminal::{Terminal, files};

/// Three versions of a schema. The second accepts more than the first, and the third less.
const FIRST: &str =
    r#"{"type":"object","required":["id"],"properties":{"id":{"type":"integer"},"state":{"enum":["new"]}}}"#;
const WIDER: &str =
    r#"{"type":"object","required":["id"],"properties":{"id":{"type":"integer"},"state":{"enum":["new","paid"]}}}"#;
const NARROWER: &str = r#"{"type":"object","required":["id","state"],"properties":{"id":{"type":"integer"}}}"#;
const POLICY: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"111111111111"},"Action":"schemas:DescribeSchema","Resource":"*"}}"#;
const EVENT: &str = r#"{"source":"shop","detail-type":"Order","detail":{"id":1,"state":"paid"}}"#;
const ORDER: &str = "shop@Order --registry shop";

/// Runs each line, and checks its exit code and a part of what it prints.
pub(super) fn check(terminal: &Terminal, rows: &[(&str, i32, &str)]) -> Outcome {
    for (line, code, part) in rows {
        let said = terminal.expect_exit(line, *code)?;
        let text = said.output + &said.errors;
        ensure!(text.contains(part), "`bascule {line}` does not print `{part}`: {text}");
    }
    Ok(())
}

pub(super) fn answer(terminal: &Terminal, line: &str, code: i32) -> Outcome<Value> {
    Ok(serde_json::from_str(&terminal.expect_exit(&format!("{line} -o json"), code)?.output)?)
}

/// The action and name of each step.
pub(super) fn steps(terminal: &Terminal, line: &str) -> Outcome<Vec<String>> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let one = |step: &Value| format!("{} {}", text(&step["Action"]), text(&step["Name"]));
    Ok(answer(terminal, line, 0)?["Steps"].as_array().into_iter().flatten().map(one).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_manage_registries_schemas_and_versions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let terminal = terminal(&daemon)?;
    let (file, empty) = (terminal.path("first.json"), terminal.path("empty.json"));
    fs::write(&file, FIRST)?;
    fs::write(&empty, "")?;
    let create = format!("schema create {ORDER} --type 2020-12 --compatibility backward --content");
    check(
        &terminal,
        &[
            ("registry list", 0, "no registries"),
            (&format!("{create} {FIRST}"), 3, "RESOURCE_NOT_FOUND"),
            ("registry create aws.events", 3, "aws."),
            (&format!("registry create shop --tag team=a --policy {POLICY}"), 0, "undo: bascule registry delete shop"),
            ("registry describe shop", 0, "Policy:\n{\n  \"Version\": \"2012-10-17\","),
            ("registry update shop --description orders --policy=", 0, "registry `shop` changed"),
            ("registry update shop", 2, "--description"),
            (&format!("{create} @{}", empty.display()), 2, "is empty"),
            (&format!("{create} {{\"type\":7}}"), 3, "type"),
            (&format!("{create} {FIRST} --validate-only"), 0, "schema `shop/shop@Order` would be created"),
            (
                &format!("{create} file://{}", file.display()),
                0,
                "undo: bascule schema delete shop@Order --registry shop",
            ),
            (&format!("schema update {ORDER} --content {NARROWER} --validate-only"), 3, "state"),
            (&format!("schema update {ORDER} --content {WIDER} --validate-only"), 0, "newest stored version: 1"),
            (&format!("schema update {ORDER} --content {WIDER}"), 0, "newest stored version: 2"),
            (&format!("schema describe {ORDER}"), 0, "Content:\n{\n  \"type\": \"object\","),
            ("schema list --registry shop", 0, "shop@Order  2        JSONSchema2020-12  BACKWARD"),
            ("schema list --registry shop --prefix x", 0, "no schemas"),
            ("schema list", 2, "--registry"),
            ("schema search PAID order --registry shop", 0, "shop@Order"),
            ("schema search paid invoice --registry shop", 0, "no schemas found"),
            ("registry delete shop", 3, "RESOURCE_IN_USE"),
        ],
    )?;
    let registry = answer(&terminal, "registry describe shop", 0)?;
    let shown = [&registry["Tags"]["team"], &registry["Description"], &registry["Policy"], &registry["SchemaCount"]];
    assert_eq!(json!(shown), json!(["a", "orders", null, 1]), "{registry}");
    assert_eq!(answer(&terminal, &format!("schema describe {ORDER} --schema-version 1"), 0)?["Content"], FIRST);
    check(&terminal, &[(&format!("schema delete-version {ORDER} --schema-version 1"), 0, "version 1 of schema")])?;
    let versions = answer(&terminal, &format!("schema versions {ORDER}"), 0)?;
    let versions = &versions["SchemaVersions"];
    assert_eq!(json!([versions[0]["SchemaVersion"], versions[1]]), json!([2, null]), "{versions}");
    check(
        &terminal,
        &[
            (&format!("schema delete-version {ORDER} --schema-version 2"), 3, "has no other version"),
            (&format!("schema delete {ORDER}"), 0, "schema `shop/shop@Order` deleted"),
            ("registry delete shop", 0, "registry `shop` deleted"),
        ],
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn events_are_checked_against_a_schema_and_one_is_inferred() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let terminal = terminal(&daemon)?;
    let (two, many) = (terminal.path("two.jsonl"), terminal.path("many.jsonl"));
    fs::write(&two, format!("{EVENT}\n{}\n", EVENT.replace("1,", "\"hunter2\",")))?;
    fs::write(&many, format!("{EVENT}\n").repeat(11))?;
    let both = format!("schema check {ORDER} --events {}", two.display());
    check(
        &terminal,
        &[
            ("registry create shop", 0, "created"),
            (&format!("schema create {ORDER} --type draft4 --content {FIRST}"), 0, "created"),
            (&format!("schema update {ORDER} --content {WIDER}"), 0, "changed"),
            (&format!("schema check {ORDER} --event {EVENT}"), 0, "valid against version 2: 1 of 1"),
            (&format!("schema check {ORDER} --event {EVENT} --schema-version 1"), 1, "#1: `detail.state`"),
            (&format!("schema check {ORDER} --detail {{\"id\":1}}"), 0, "1 of 1"),
            (&format!("schema check {ORDER} --detail {{}}"), 1, "(rule `"),
            (&format!("schema check {ORDER} --detail order"), 2, "is not a JSON object"),
            (&format!("schema check {ORDER} --detail order.json"), 2, "cannot read"),
            (&format!("schema check {ORDER} --events -"), 2, "the input has no events"),
            (&both, 1, "two.jsonl:2: `detail.id`"),
            (&format!("schema infer --events {}", many.display()), 2, "more than 10 events"),
        ],
    )?;
    let checked = answer(&terminal, &both, 1)?;
    let shown =
        [&checked["InvalidCount"], &checked["Results"][0]["Valid"], &checked["Results"][1]["Violation"]["Path"]];
    assert_eq!(json!(shown), json!([1, true, "detail.id"]), "{checked}");
    ensure!(!checked.to_string().contains("hunter2"), "{checked}");

    let whole = EVENT.replacen('{', r#"{"version":"0","id":"1","account":"000000000000","time":"2026-01-02T03:04:05Z","region":"us-east-1","resources":[],"#, 1);
    let inferred = terminal.expect_exit(&format!("schema infer --event {whole}"), 0)?.output;
    let created = terminal.run("schema create inferred --registry shop --type OpenApi3 --content -", &inferred)?;
    ensure!(created.code == Some(0), "{inferred}: {}", created.errors);
    let line = |event: &str| format!("schema check inferred --registry shop --event {event}");
    check(&terminal, &[(&line(&whole), 0, "1 of 1"), (&line(&whole.replace("\"paid\"", "7")), 1, "`detail.state`")])
}

#[tokio::test(flavor = "multi_thread")]
async fn folders_create_change_export_and_prune_schemas() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let terminal = terminal(&daemon)?;
    let (folder, exported) = (terminal.path("folder"), terminal.path("exported"));
    let (at, out) = (folder.display(), exported.display());
    fs::create_dir(&folder)?;
    let write = |content: &str, tags: &str| {
        let text = format!(
            "Registries: [{{RegistryName: shop, Policy: {POLICY}}}]\nSchemas:\n- {{RegistryName: shop, SchemaName: \
             shop@Order, Type: JSONSchema2020-12, Compatibility: BACKWARD, ContentFile: order.json, Tags: {tags}}}\n"
        );
        fs::write(folder.join("all.yaml"), text).and_then(|()| fs::write(folder.join("order.json"), content))
    };
    write(FIRST, "{a: b}")?;
    for verb in ["plan", "apply"] {
        assert_eq!(steps(&terminal, &format!("{verb} {at}"))?, ["create shop", "create shop/shop@Order"]);
    }
    write(NARROWER, "{a: b}")?;
    check(&terminal, &[(&format!("plan {at}"), 3, "refused")])?;
    // Other white space makes no version, even if the schema is updated for another reason.
    write(&FIRST.replace(',', ",\n "), "{c: d}")?;
    assert_eq!(steps(&terminal, &format!("apply {at}"))?, ["update shop/shop@Order"]);
    write(WIDER, "{c: d}")?;
    assert_eq!(steps(&terminal, &format!("apply {at}"))?, ["update shop/shop@Order"]);
    let schema = answer(&terminal, &format!("schema describe {ORDER}"), 0)?;
    assert_eq!(json!([schema["SchemaVersion"], schema["Tags"], schema["Content"]]), json!([2, {"c": "d"}, WIDER]));

    for registry in ["stray", "discovered-schemas"] {
        terminal.expect_exit(&format!("registry create {registry}"), 0)?;
        terminal.expect_exit(&format!("schema create s --registry {registry} --type draft4 --content {FIRST}"), 0)?;
    }
    for verb in ["plan", "apply"] {
        assert_eq!(steps(&terminal, &format!("{verb} {at} --prune"))?, ["delete stray/s", "delete stray"]);
    }
    check(
        &terminal,
        &[
            ("schema describe s --registry discovered-schemas", 0, "JSONSchemaDraft4"),
            (&format!("export {out}"), 0, "registries: 1, schemas: 1"),
            (&format!("plan {out} --prune"), 0, "nothing to do"),
            (&format!("schema delete {ORDER}"), 0, "deleted"),
            ("registry delete shop", 0, "deleted"),
            (&format!("apply {out}"), 0, "2 of 2 steps done"),
            (&format!("plan {at} --prune"), 0, "nothing to do"),
        ],
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_allows_for_new_versions_limits_and_users_outside_the_folder() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let terminal = terminal(&daemon)?;
    let folder = terminal.path("folder");
    fs::create_dir(&folder)?;
    let (file, plan) = (folder.join("all.yaml"), format!("plan {} --prune", folder.display()));
    let arn = "arn:aws:schemas:us-east-1:000000000000:schema/shop/shop@Order";
    for line in [
        "bus create orders",
        "registry create shop",
        &format!("schema create {ORDER} --type draft4 --content {FIRST}"),
        &format!("validator create v --bus orders --schema-arn {arn} --schema-version 1"),
    ] {
        terminal.expect_exit(line, 0)?;
    }
    let schema = |name: &str| {
        format!("Schemas: [{{RegistryName: shop, SchemaName: {name}, Type: JSONSchemaDraft4, Content: {WIDER}}}]\n")
    };
    let validator =
        |more: &str| format!("Validators: [{{Name: v, EventBusArn: orders, Source: '*', DetailType: '*', {more}}}]");
    let registries: Vec<String> = (0..20).map(|number| format!("{{RegistryName: r{number}}}")).collect();
    for (text, code, part) in [
        (
            schema("shop@Order") + &validator(&format!("SchemaArn: '{arn}', SchemaVersion: 2")),
            0,
            "2 to update, 0 to delete",
        ),
        (schema("other") + &validator(""), 0, "1 to create, 1 to update, 1 to delete"),
        (schema("other") + "EventBus: {Name: orders}", 3, "is used by validator"),
        ("Queues: []".to_owned(), 3, "the validator `v` still uses it"),
        (format!("Registries: [{}]", registries.join(",")), 3, "registries per account would be `21`"),
    ] {
        fs::write(&file, text)?;
        check(&terminal, &[(&plan, code, part)])?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn folders_work_without_rights_to_schemas() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let policy = document(&[("Allow", "events:*", "*"), ("Allow", "sqs:*", "*")]);
    let context = principals.user_by(principals.operator(), "developer", &policy).await?;
    let (operator, home) = (terminal(&daemon)?, Terminal::open()?);
    let settings = settings_of(&home, &context)?;
    let developer = home.with("BASCULE_CONTEXT", &settings);
    let (all, own) = (operator.path("all"), operator.path("own"));
    operator.expect_exit("registry create shop", 0)?;
    operator.expect_exit(&format!("schema create {ORDER} --type draft4 --content {FIRST}"), 0)?;
    operator.expect_exit(&format!("export {}", all.display()), 0)?;
    let before = files(&all)?;
    check(
        &developer,
        &[
            (&format!("export {}", all.display()), 0, "warning: not exported: schemas"),
            (&format!("plan {}", all.display()), 3, "the folder defines registries"),
            (&format!("export {}", own.display()), 0, "warning: not exported: registries"),
            (&format!("apply {} --prune", own.display()), 0, "nothing to do"),
            (&format!("schema check {ORDER} --event {EVENT}"), 3, "ACCESS_DENIED"),
        ],
    )?;
    let after = files(&all)?;
    for name in ["registries.yaml", "schemas.yaml"] {
        let [before, after] = [&before, &after].map(|files| files.iter().find(|file| file.0 == name));
        ensure!(before.is_some() && before == after, "`{name}` was {before:?} and is {after:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schema_can_be_yaml_and_its_misspelled_keywords_are_named() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let terminal = terminal(&daemon)?;
    let (folder, broken) = (terminal.path("folder"), terminal.path("broken.yaml"));
    fs::create_dir(&folder)?;
    let yaml =
        "\u{feff}openapi: 3.0.3\r\ncomponents:\r\n  schemas:\r\n    Order: {required: [id], maxProperteis: 2}\r\n";
    fs::write(folder.join("api.txt"), yaml)?;
    fs::write(&broken, "openapi: 3.0.3\nopenapi: 3.1.0\n")?;
    let schemas = "Schemas: [{SchemaName: A, RegistryName: shop, Type: OpenApi3, ContentFile: api.txt}]";
    fs::write(folder.join("all.yaml"), format!("Registries: [{{RegistryName: shop}}]\n{schemas}"))?;
    let (create, at) = ("schema create A --registry shop --type openapi3 --content", folder.display());
    check(
        &terminal,
        &[
            ("registry create shop", 0, "created"),
            (&format!("{create} @{}", broken.display()), 2, "line 2"),
            (&format!("{create} @{at}/api.txt"), 0, "Did you mean `maxProperties`?"),
            (r#"schema check A --registry shop --detail {"a":1}"#, 1, "id"),
            (&format!("plan {at}"), 0, "nothing to do"),
            (r#"schema infer --event {"key":"value"}"#, 0, r#""key""#),
        ],
    )
}
