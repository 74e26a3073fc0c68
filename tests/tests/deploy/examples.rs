//! Checks that the daemon accepts each example in config/, and that generated files are up to date.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::binaries::Program;
use bascule_tests::repository::root;

/// Runs `basculed` and returns its standard output. Fails on a non-zero exit code.
pub fn basculed(words: &[&str]) -> Outcome<String> {
    let mut command = Command::new(Program::Daemon.find()?);
    // Ignore settings from the developer's environment.
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("BASCULE__")) {
        command.env_remove(name);
    }
    let output = command.args(words).output().context("basculed cannot be started")?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "basculed {}: {}: {error}", words.join(" "), output.status);
    Ok(String::from_utf8(output.stdout)?)
}

#[test]
fn every_example_is_accepted() -> Outcome {
    let folder = root().join("config");
    let mut count = 0;
    for entry in fs::read_dir(&folder)?.flatten() {
        let path = entry.path();
        if path.extension().is_none_or(|extension| extension != "toml") {
            continue;
        }
        let path = path.display().to_string();
        ensure!(basculed(&["check", "--config", &path])? == "the configuration is valid\n", "{path}");
        count += 1;
    }
    ensure!(count >= 3, "only {count} examples in {}", folder.display());
    Ok(())
}

#[test]
fn generated_files_are_up_to_date() -> Outcome {
    for (verb, path) in [("schema", "config/basculed.schema.json"), ("docs", "docs/reference/configuration.md")] {
        let text = fs::read_to_string(root().join(path)).with_context(|| path.to_owned())?;
        let printed = basculed(&["config", verb])?;
        ensure!(text == printed, "{path} is old: `./x cargo run -q -p bascule-daemon -- config {verb} > {path}`");
    }
    Ok(())
}

#[test]
fn container_image_uses_the_daemon_health_check() -> Outcome {
    let text = fs::read_to_string(root().join("deploy/container/Containerfile"))?;
    for line in ["USER 65532:65532", "VOLUME /var/lib/bascule", "ENTRYPOINT [\"/usr/bin/basculed\"]"] {
        ensure!(text.lines().any(|own| own == line), "the Containerfile lacks `{line}`");
    }
    ensure!(text.contains("\"/usr/bin/basculed\", \"health\""), "the Containerfile has no health check");
    ensure!(text.lines().filter(|line| line.starts_with("VOLUME")).count() == 1, "more than one volume");
    // The files that the container build needs must exist.
    for path in ["config/container.toml", "LICENSE", "x", "deploy/container/Containerfile.dockerignore"] {
        ensure!(root().join(path).is_file(), "{path}");
    }
    // `./x setup` writes to that folder, and the file has the compilers' settings.
    let ignored = fs::read_to_string(root().join("deploy/container/Containerfile.dockerignore"))?;
    ensure!(ignored.lines().any(|line| line == "!.cargo/config.toml"), "the build context lacks .cargo/config.toml");
    Ok(())
}

#[test]
fn the_container_example_allows_enough_time_for_a_clean_stop() -> Outcome {
    let number_after = |path: &str, prefix: &str| -> Outcome<u64> {
        let text = fs::read_to_string(root().join(path))?;
        let word = text.split_once(prefix).and_then(|(_, rest)| rest.split_whitespace().next());
        Ok(word.with_context(|| format!("{path} lacks `{prefix}`"))?.parse()?)
    };
    let timeout = number_after("deploy/container/Containerfile", "--stop-timeout ")?;
    let stop_ms = number_after("config/basculed.toml", "stop_ms = ")?;
    ensure!(timeout * 1_000 >= stop_ms + 10_000, "Docker waits {timeout} s for a stop that can take {stop_ms} ms");
    Ok(())
}
