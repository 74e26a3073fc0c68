//! The Debian package, its sample configuration, and key files as systemd provides them.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_tests::binaries::Program;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::repository::in_repository;
use bascule_tests::{Outcome, skip};

use super::shell::{contains, run, sh};

fn is_root() -> Outcome<bool> {
    Ok(tempfile::tempfile()?.metadata()?.uid() == 0)
}

#[test]
fn the_package_installs_and_a_purge_keeps_the_keys() -> Outcome {
    let has = |tool| Command::new(tool).arg("--version").output().is_ok();
    if !is_root()? || !["dpkg-shlibdeps", "systemd-sysusers", "systemd-tmpfiles"].into_iter().all(has) {
        return Ok(skip(
            "operator::the_package_installs_and_a_purge_keeps_the_keys",
            "needs root, dpkg-dev and systemd",
        )?);
    }
    let (folder, daemon) = (tempfile::tempdir()?, Program::Daemon.find()?);
    let mut build = Command::new(in_repository("deploy/deb/build"));
    build.arg("--programs").arg(daemon.parent().context("no folder")?).arg("--out").arg(folder.path());
    let output = run(build.env("DPKG_DEB_COMPRESSOR_TYPE", "none"), 0)?;
    let package = output.lines().next().context("no path was printed")?;
    let depends = run(Command::new("dpkg-deb").args(["--field", package, "Depends"]), 0)?;
    for needed in ["ca-certificates", "procps", "systemd-standalone-sysusers", "systemd-standalone-tmpfiles"] {
        contains(&depends, needed)?;
    }

    let root = folder.path().join("root");
    fs::create_dir_all(root.join("var/lib/dpkg"))?;
    let dpkg = |arguments: [&str; 2]| {
        let mut command = Command::new("dpkg");
        command.arg("--root").arg(&root).arg("--log").arg(folder.path().join("dpkg.log"));
        // The scratch root has no other packages and no shell.
        run(command.args(["--force-depends", "--force-script-chrootless"]).args(arguments), 0)
    };
    dpkg(["--install", package])?;
    let users = fs::read_to_string(root.join("etc/passwd"))?;
    let uid = users.lines().find_map(|line| line.strip_prefix("bascule:x:")?.split(':').next());
    let uid: u32 = uid.context("the user was not created")?.parse()?;
    for path in ["etc/bascule/keys", "etc/bascule/pki", "var/lib/bascule"] {
        let metadata = fs::metadata(root.join(path)).context(path)?;
        ensure!((metadata.uid(), metadata.mode() & 0o777) == (uid, 0o700), "{path}: {metadata:?}");
    }
    ensure!(root.join("lib/systemd/system/basculed.service").is_file(), "the unit is missing");
    let config = root.join("etc/bascule/basculed.toml");
    run(Command::new(root.join("usr/bin/basculed")).args(["check", "--config"]).arg(config), 0)?;

    let key = root.join("etc/bascule/keys/root.key");
    fs::write(&key, "key")?;
    dpkg(["--install", package])?;
    dpkg(["--purge", "bascule"])?;
    ensure!(key.exists() && !root.join("usr/bin/basculed").exists(), "the purge removed the wrong files");
    Ok(())
}

/// Copies the sample configuration into `home`, changing only paths and ports.
fn sample_configuration(home: &Path) -> Outcome<PathBuf> {
    let mut text = fs::read_to_string(in_repository("config/basculed.toml"))?
        .replace("/var/lib/bascule", "data")
        .replace("/etc/bascule/", "");
    let grpc = TcpListener::bind("127.0.0.1:0")?;
    let peer = TcpListener::bind("127.0.0.1:0")?;
    for (default, port) in [(":6470", grpc.local_addr()?.port()), (":6473", peer.local_addr()?.port()), (":6472", 0)] {
        text = text.replace(default, &format!(":{port}"));
    }
    let path = home.join("basculed.toml");
    fs::write(&path, text)?;
    Ok(path)
}

#[test]
fn the_sample_configuration_lets_a_second_node_join() -> Outcome {
    let homes = [tempfile::tempdir()?, tempfile::tempdir()?];
    let config = sample_configuration(homes[0].path())?;
    run(Command::new(Program::Daemon.find()?).args(["init", "--config"]).arg(&config), 0)?;
    let first = Daemon::start(&Options::default().home(homes[0].path()).config(&config))?;
    let output = sh(&first, "BASCULE_CONTEXT=pki/context.toml bascule cluster token create", 0)?;
    let token = output.split_whitespace().find(|word| word.starts_with("bascule1.")).context("no token")?;
    let config = sample_configuration(homes[1].path())?;
    let joined =
        run(Command::new(Program::Daemon.find()?).args(["join", "--token", token, "--config"]).arg(&config), 0)?;
    contains(&joined, "node 2")?;
    Daemon::start(&Options::default().home(homes[1].path()).config(&config))?.end()
}

#[test]
fn keys_are_accepted_with_the_modes_of_systemd_and_kubernetes() -> Outcome {
    if !is_root()? {
        return Ok(skip("operator::keys_are_accepted_with_the_modes_of_systemd_and_kubernetes", "needs root")?);
    }
    let mut nodes = Nodes::first(&Plan { ways: Ways::Straight, ..Plan::zones(1) })?;
    let node = nodes.node_mut(1)?;
    node.terminate()?;
    sh(node, "chmod 0440 root.key pki/*.key", 0)?;
    node.start_again()?;
    sh(node, "bascule bus list && basculed doctor --config node.toml | grep '^ok *key_files'", 0)?;
    node.terminate()?;
    // This is what `fsGroup` does to a writable volume.
    sh(node, "chgrp 1 root.key pki/*.key && chmod 0660 root.key pki/*.key", 0)?;
    node.start_again()?;
    sh(node, "basculed doctor --config node.toml | grep '^ok *key_files.*group 1 can read'", 0)?;
    node.terminate()?;
    sh(node, "chmod 0444 root.key", 0)?;
    let error = node.start_again().err().context("the node accepted a key that all users can read")?;
    contains(&format!("{error:#}"), "is open to all users: it has mode `0444`")
}
