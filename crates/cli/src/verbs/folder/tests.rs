//! Tests of `export`, `plan` and `apply` against an in-process mock cluster.

use std::fs;

use crate::verbs::tests::run_line;

#[tokio::test]
async fn applying_a_full_or_partial_export_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path().display();
    let (out, code, _) = run_line(&format!("export {at}"), "").await;
    assert_eq!(code, 0, "{out}");
    assert!(out.starts_with("buses: 2, rules: 4, queues: 2, connections: 2, destinations: 2\n"), "{out}");
    let (out, code, _) = run_line(&format!("plan {at} --detailed-exitcode"), "").await;
    assert_eq!((out.as_str(), code), ("nothing to do\n", 0));
    fs::remove_file(folder.path().join("queues.yaml")).unwrap();
    let (out, code, _) = run_line(&format!("plan {at}"), "").await;
    assert_eq!(
        (out.as_str(), code),
        ("nothing to do\nresources kept that are not in the folder: 2; use `--prune` to delete them\n", 0)
    );
    let (out, code, seen) = run_line(&format!("plan {at} --prune --detailed-exitcode -o jsonl"), "").await;
    assert_eq!(code, 2, "{out}");
    let first = "{\"Action\":\"delete\",\"Kind\":\"queue\",\"Name\":\"two\",\"State\":\"planned\",\"WeakensProtection\":[\"deletes its messages\"]}";
    assert_eq!(out.lines().next(), Some(first));
    assert!(seen.last().unwrap().contains("validate_only: true"), "{seen:?}");
}

#[tokio::test]
async fn failed_step_stops_apply_and_reports_completed_steps() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path().display();
    let text = "Queues:\n- Name: a\nEventBus:\n  Name: b\n  Rules:\n  - Name: r\n    EventPattern: {source: [a]}\n";
    fs::write(folder.path().join("a.yaml"), text).unwrap();
    let (out, code, seen) = run_line(&format!("apply {at}"), "").await;
    assert_eq!(code, 0, "{out}");
    let made: Vec<&str> = seen.iter().map(|asked| asked.split(' ').next().unwrap_or_default()).collect();
    assert!(made.ends_with(&["CreateQueueRequest", "CreateEventBusRequest", "PutRuleRequest"]), "{made:?}");
    // The mock cluster fails every RemoveTargets call.
    fs::write(folder.path().join("a.yaml"), "EventBus: {Name: one}\n").unwrap();
    let (out, code, _) = run_line(&format!("apply {at} --prune"), "").await;
    assert_eq!(code, 3, "{out}");
    assert!(out.contains("refused") && out.contains("not done") && out.contains("(ENTRY_FAILED)"), "{out}");
}

#[tokio::test]
async fn missing_secrets_are_reported_before_any_change() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path().display();
    let basic = "{BasicAuthParameters: {Username: me, Password: {Env: NOWHERE}}}";
    let text = format!("Queues: [{{Name: a}}]\nConnections:\n- {{Name: c, AuthParameters: {basic}}}\n");
    fs::write(folder.path().join("a.yaml"), &text).unwrap();
    let (out, code, seen) = run_line(&format!("apply {at}"), "").await;
    assert_eq!(code, 2, "{out}");
    assert!(out.contains("connection `c` needs `NOWHERE`"), "{out}");
    assert!(!seen.iter().any(|asked| asked.starts_with("Create")), "{seen:?}");
    let (out, code, _) = run_line(&format!("plan {at}"), "").await;
    assert!(code == 0 && out.contains("connection `c` needs `NOWHERE`"), "{out}");
    fs::write(folder.path().join("pw"), "hunter2\n").unwrap();
    fs::write(folder.path().join("a.yaml"), text.replace("Env: NOWHERE", "File: pw")).unwrap();
    let (out, code, seen) = run_line(&format!("apply {at}"), "").await;
    assert_eq!(code, 0, "{out}");
    let last = seen.last().unwrap();
    assert!(last.contains("Some(Secret(..))") && !last.contains("hunter2") && !out.contains("hunter2"), "{last}");
}

#[tokio::test]
async fn ignored_definitions_prevent_pruning() {
    for (name, text, is_refused) in [
        ("queues.yaml.txt", "Queues: [{Name: one}]", true),
        ("queues.json", "{\"Queues\": []}", true),
        (".old/queues.yaml", "Queues: []", true),
        ("queues.YML", "Queues: []", false),
        ("buses/.dot.yaml", "EventBus: {Name: .dot}", false),
        (".github/ci.yml", "on: push", false),
        ("README.md", "Queues: two", false),
        ("password", "hunter2", false),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
        fs::write(folder.path().join("a.yaml"), "Queues: []").unwrap();
        let (out, code, seen) = run_line(&format!("apply {} --prune", folder.path().display()), "").await;
        assert_eq!((code == 2, out.contains(name)), (is_refused, is_refused), "{name}: {out}");
        assert_eq!(seen.iter().all(|request| request.starts_with("List")), is_refused, "{name}");
    }
}
