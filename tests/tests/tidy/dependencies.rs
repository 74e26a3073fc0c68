//! Checks that crates depend on each other only as the architecture allows.

use super::project::{self, Finding, Kind, Package};

/// The allowed dependencies of each crate. Every crate must be listed before it is added.
const DEPENDENCIES: &[(&str, &str)] = &[
    ("model", ""),
    ("pattern", ""),
    ("schema", "pattern"),
    ("slots", "model"),
    ("sandbox", ""),
    ("policy", "model"),
    ("keyring", "model"),
    ("pki", "keyring model"),
    ("audit", "statemachine keyring model"),
    ("api", "model"),
    ("egress", "keyring pki model"),
    ("statemachine", "model"),
    ("ports", "statemachine model"),
    ("storage", "ports statemachine keyring model"),
    ("replication", "ports statemachine pki api slots model"),
    ("audit-store", "audit storage keyring model"),
    ("providers", "egress api keyring pki slots model"),
    ("backups", "providers egress keyring model"),
    ("view", "ports statemachine keyring policy schema pattern model"),
    ("authz", "view statemachine keyring policy model"),
    ("routing", "authz view ports statemachine keyring schema pattern model"),
    ("targets", "routing authz view statemachine egress api keyring model"),
    ("adapters", "targets routing egress api keyring model"),
    ("delivery", "targets routing authz view ports statemachine egress keyring slots model"),
    ("permissions", "targets routing authz view statemachine api policy pattern model"),
    (
        "ingress",
        "permissions targets routing authz view ports statemachine api audit pki keyring policy pattern slots model",
    ),
    ("handlers", "ingress permissions targets routing authz view statemachine api keyring policy pattern model"),
    ("oidc", "authz view egress api keyring model"),
    ("aws", "webhooks oidc ingress routing view egress api keyring schema model"),
    ("console", "oidc ingress egress api audit pki keyring model"),
    ("cli-io", "egress api pki policy pattern model"),
    ("plan", "cli-io api pki policy pattern model"),
    ("cli", "plan cli-io api audit pki policy pattern model"),
];

/// What every feature may use.
const BELOW_FEATURES: &str = "handlers ingress permissions targets egress routing authz view ports statemachine api \
                              audit pki keyring policy schema pattern slots model";

/// The features, each with what it may use besides [`BELOW_FEATURES`].
const FEATURES: &[(&str, &str)] = &[
    ("admin", "archives"),
    ("alarms", ""),
    ("analysis", "alarms archives audit-logs findings partners webhooks"),
    ("archives", "delivery"),
    ("audit-logs", ""),
    ("buses", "partners"),
    ("deliveries", "events"),
    ("destinations", ""),
    ("events", ""),
    ("findings", "events"),
    ("history", ""),
    ("iam", ""),
    ("keys", ""),
    ("logs", ""),
    ("partners", "events"),
    ("pipes", "delivery rules"),
    ("queues", "delivery"),
    ("quotas", ""),
    ("regions", ""),
    ("rules", "buses"),
    ("scheduler", "delivery rules"),
    ("schemas", ""),
    ("telemetry", ""),
    ("webhooks", ""),
];

/// Returns each crate with all that it may use.
fn allowed() -> Vec<(&'static str, Vec<&'static str>)> {
    let names = |text: &'static str| text.split_whitespace();
    let features = FEATURES.iter().map(|(name, more)| (*name, names(BELOW_FEATURES).chain(names(more)).collect()));
    DEPENDENCIES.iter().map(|(name, to)| (*name, names(to).collect())).chain(features).collect()
}

/// The crate that wires all others together and may depend on any of them.
const COMPOSITION_ROOT: &str = "daemon";

/// The test and benchmark packages, which are exempt.
const OUTSIDE: &[&str] = &["tests", "skip", "benches"];

/// Finds dependencies between workspace packages that the table does not allow.
fn findings(packages: &[Package]) -> Vec<Finding> {
    let crate_names: Vec<&str> = packages.iter().map(|package| package.crate_name.as_str()).collect();
    let (table, mut found) = (allowed(), Vec::new());
    for package in packages.iter().filter(|package| !OUTSIDE.contains(&package.crate_name.as_str())) {
        let row = table.iter().find(|(crate_name, _)| *crate_name == package.crate_name);
        if row.is_none() && package.crate_name != COMPOSITION_ROOT {
            let text = format!(
                "unknown crate `{}`: add it to the table in tests/tests/tidy/dependencies.rs",
                package.crate_name
            );
            found.push(Finding::new(&package.manifest.path, 1, text));
        }
        for dependency in &package.dependencies {
            let to = project::short_name(&dependency.name);
            if to == dependency.name || !crate_names.contains(&to) || to == package.crate_name {
                continue;
            }
            let allowed = match row {
                _ if to == "skip" => dependency.kind == Kind::Dev,
                Some((_, to_rooms)) => to_rooms.contains(&to),
                None => package.crate_name == COMPOSITION_ROOT && !OUTSIDE.contains(&to),
            };
            if !allowed {
                found.push(Finding::new(
                    &package.manifest.path,
                    package.line_of(&dependency.name),
                    advice(package, to, dependency.kind),
                ));
            }
        }
    }
    found
}

fn advice(package: &Package, to: &str, kind: Kind) -> String {
    let crate_name = &package.crate_name;
    match kind {
        Kind::Dev => {
            format!("`{crate_name}` has a dev-dependency on `{to}`: tests that need two crates belong in tests/")
        }
        Kind::Normal | Kind::Build => format!(
            "`{crate_name}` may not depend on `{to}`: take what you need as an argument or through a port of \
             `statemachine`"
        ),
    }
}

#[test]
fn crates_have_only_allowed_dependencies() {
    project::assert_no_findings(&findings(&project::packages()));
}

#[test]
fn forbidden_dependencies_are_found() {
    let target = project::fake_package("storage", &[]);
    let rows = [
        ("routing", Kind::Normal, true),
        ("routing", Kind::Build, true),
        ("routing", Kind::Dev, true),
        ("daemon", Kind::Normal, false),
        ("tests", Kind::Normal, false),
        ("unheard", Kind::Normal, true),
    ];
    for (crate_name, kind, expected) in rows {
        let found = findings(&[project::fake_package(crate_name, &[("bascule-storage", kind)]), target.clone()]);
        assert_eq!(!found.is_empty(), expected, "{crate_name} {kind:?}: {found:?}");
    }
    let found = findings(&[
        project::fake_package("routing", &[("bytes", Kind::Normal), ("bascule-storage", Kind::Normal)]),
        target,
    ]);
    assert_eq!((found[0].path.as_str(), found[0].line), ("crates/routing/Cargo.toml", 3));
}

#[test]
fn dependency_table_has_no_cycles_or_unknown_crates() {
    // The graph is acyclic if repeatedly removing crates without dependencies leaves none.
    let mut left = allowed();
    while !left.is_empty() {
        let names: Vec<&str> = left.iter().map(|(crate_name, _)| *crate_name).collect();
        let before = left.len();
        left.retain(|(_, to)| to.iter().any(|crate_name| names.contains(crate_name)));
        assert!(left.len() < before, "dependency cycle among {names:?}");
    }
    for (crate_name, to) in allowed() {
        for name in to {
            assert!(
                allowed().iter().any(|(known, _)| *known == name),
                "`{crate_name}` depends on unknown crate `{name}`"
            );
        }
    }
}
