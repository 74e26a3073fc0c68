//! Loads the project's files and manifests for the rules, and defines findings.

use std::collections::BTreeSet;
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

pub use bascule_tests::repository::root;
use serde_json::Value;

/// A source file's text and its `/`-separated path from the project root.
#[derive(Debug, Clone)]
pub struct Source {
    pub path: String,
    pub text: String,
}

impl Source {
    /// Creates a fake file for testing a rule.
    pub fn new(path: &str, text: &str) -> Self {
        Self { path: path.to_owned(), text: text.to_owned() }
    }
}

/// A rule violation: its location, description and fix.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    pub path: String,
    pub line: usize,
    pub text: String,
}

impl Finding {
    pub fn new(path: &str, line: usize, text: impl Into<String>) -> Self {
        Self { path: path.to_owned(), line, text: text.into() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.path, self.line, self.text)
    }
}

/// A workspace package: its name without `bascule-`, its manifest and its dependencies.
#[derive(Debug, Clone)]
pub struct Package {
    pub crate_name: String,
    pub manifest: Source,
    pub dependencies: Vec<ManifestDependency>,
}

/// One dependency in a manifest.
#[derive(Debug, Clone)]
pub struct ManifestDependency {
    pub name: String,
    pub kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Normal,
    Build,
    Dev,
}

impl Package {
    /// Returns the manifest line that names `library`, or 1 if none is found.
    pub fn line_of(&self, library: &str) -> usize {
        let names = |line: &str| {
            line.trim_start()
                .strip_prefix(library)
                .is_some_and(|rest| rest.starts_with('.') || rest.starts_with(' ') || rest.starts_with('='))
        };
        self.manifest.text.lines().position(names).map_or(1, |at| at + 1)
    }
}

/// Fails if there are findings, printing one per line.
pub fn assert_no_findings(findings: &[Finding]) {
    let list: Vec<String> = findings.iter().map(Finding::to_string).collect();
    assert!(list.is_empty(), "{} finding(s):\n{}", list.len(), list.join("\n"));
}

/// Returns every Rust file in the crates, tests and benchmarks.
pub fn rust() -> Vec<Source> {
    read(&["crates", "tests", "benches"], |name| name.ends_with(".rs"))
}

/// Returns all source files: code, manifests, protobuf, docs and scripts.
pub fn written() -> Vec<Source> {
    let ends = [".rs", ".toml", ".proto", ".md", ".sh", ".yml", ".yaml"];
    let mut all = read(&["crates", "tests", "benches", "proto", "config", "deploy", "docs"], |name| {
        ends.iter().any(|end| name.ends_with(end))
    });
    for name in
        ["Cargo.toml", "README.md", "CHANGELOG.md", "CONTRIBUTING.md", "x", ".ci/run", "clippy.toml", "rustfmt.toml"]
    {
        if let Ok(text) = fs::read_to_string(root().join(name)) {
            all.push(Source { path: name.to_owned(), text });
        }
    }
    all
}

fn read(folders: &[&str], wanted: impl Fn(&str) -> bool) -> Vec<Source> {
    let root = root();
    let mut found = BTreeSet::new();
    let mut open: Vec<PathBuf> = folders.iter().map(|folder| root.join(folder)).filter(|path| path.is_dir()).collect();
    while let Some(folder) = open.pop() {
        for entry in fs::read_dir(&folder).expect("a folder of the tree can be listed").flatten() {
            let path = entry.path();
            let name = entry.file_name().to_string_lossy().into_owned();
            if path.is_dir() {
                // Skip build folders, which appear if cargo is run without `./x`.
                if name != "target" {
                    open.push(path);
                }
            } else if wanted(&name) {
                found.insert(path);
            }
        }
    }
    // Ignore files that vanish after listing, such as an editor's temporary files.
    found
        .iter()
        .filter_map(|path| Some(Source { path: short(&root, path), text: fs::read_to_string(path).ok()? }))
        .collect()
}

fn short(root: &Path, path: &Path) -> String {
    path.strip_prefix(root).unwrap_or(path).to_string_lossy().replace('\\', "/")
}

/// Every package of the workspace, as `cargo metadata` names it.
pub fn packages() -> Vec<Package> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let out = Command::new(cargo)
        .args(["metadata", "--format-version", "1", "--no-deps", "--offline"])
        .current_dir(root())
        .output()
        .expect("cargo can be started");
    assert!(out.status.success(), "cargo metadata failed: {}", String::from_utf8_lossy(&out.stderr));
    let all: Value = serde_json::from_slice(&out.stdout).expect("cargo metadata answers JSON");
    packages_in(&all)
}

/// Extracts the packages from the output of `cargo metadata`.
pub fn packages_in(metadata: &Value) -> Vec<Package> {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut packages = Vec::new();
    for package in list(&metadata["packages"]) {
        let name = text(&package["name"]);
        let path = text(&package["manifest_path"]);
        let dependencies = list(&package["dependencies"]);
        let dependencies = dependencies
            .iter()
            .map(|dependency| ManifestDependency { name: text(&dependency["name"]), kind: kind(dependency) });
        packages.push(Package {
            crate_name: short_name(&name).to_owned(),
            manifest: Source {
                text: fs::read_to_string(&path).unwrap_or_default(),
                path: short(&root(), Path::new(&path)),
            },
            dependencies: dependencies.collect(),
        });
    }
    packages
}

fn kind(dependency: &Value) -> Kind {
    match dependency["kind"].as_str() {
        Some("dev") => Kind::Dev,
        Some("build") => Kind::Build,
        _ => Kind::Normal,
    }
}

/// Strips the `bascule-` prefix from a package name.
pub fn short_name(package: &str) -> &str {
    package.strip_prefix("bascule-").unwrap_or(package)
}

/// Creates a fake package with the given dependencies, for testing a rule.
#[cfg(test)]
pub fn fake_package(crate_name: &str, dependencies: &[(&str, Kind)]) -> Package {
    let lines: Vec<String> = dependencies.iter().map(|(name, _)| format!("{name}.workspace = true")).collect();
    Package {
        crate_name: crate_name.to_owned(),
        manifest: Source::new(
            &format!("crates/{crate_name}/Cargo.toml"),
            &format!("[dependencies]\n{}\n", lines.join("\n")),
        ),
        dependencies: dependencies
            .iter()
            .map(|(name, kind)| ManifestDependency { name: (*name).to_owned(), kind: *kind })
            .collect(),
    }
}

#[test]
fn metadata_is_read_with_kinds_and_lines() {
    let answer = serde_json::json!({"packages": [{"name": "bascule-a", "manifest_path": "/nowhere/Cargo.toml", "dependencies": [
        {"name": "x", "kind": null}, {"name": "y", "kind": "build"}, {"name": "z", "kind": "dev"}]}]});
    let packages = packages_in(&answer);
    assert_eq!(packages.len(), 1);
    assert_eq!(packages[0].crate_name, "a");
    let kinds: Vec<Kind> = packages[0].dependencies.iter().map(|dependency| dependency.kind).collect();
    assert_eq!(kinds, [Kind::Normal, Kind::Build, Kind::Dev]);
    assert_eq!(fake_package("a", &[("xy", Kind::Normal), ("x", Kind::Normal)]).line_of("x"), 3);
}

#[test]
fn project_files_are_loaded() {
    let files = rust();
    let has = |path: &str| files.iter().any(|file| file.path == path);
    assert!(has("crates/model/src/lib.rs") && has("tests/tests/tidy/project.rs"), "{} files", files.len());
    assert!(packages().iter().any(|package| package.crate_name == "model"));
}
