//! The build script of both programs. Linker options in `.cargo/config.toml` would apply to every profile and test.
//!
//! Panics unwind, although the tables for that take a sixth of the size: a defect in one call must not stop a node.

use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=../daemon/build.rs");
    let is = |name: &str, value: &str| std::env::var(name).is_ok_and(|it| it == value);
    // Rust links this target with LLD, which can keep one copy of identical functions and strings.
    if is("PROFILE", "release") && is("TARGET", "x86_64-unknown-linux-gnu") {
        println!("cargo::rustc-link-arg-bins=-Wl,--icf=all,-O2");
        if is("HOST", "x86_64-unknown-linux-gnu") && glibc_minor().is_some_and(|minor| minor >= 36) {
            // Only glibc 2.36 and later can load packed relocations.
            println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
        }
    }
}

fn glibc_minor() -> Option<u32> {
    let version = String::from_utf8(Command::new("getconf").arg("GNU_LIBC_VERSION").output().ok()?.stdout).ok()?;
    version.trim().split('.').nth(1)?.parse().ok()
}
