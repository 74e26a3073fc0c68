//! Simulates power loss with a loop-mounted file system that is shut down without a flush.
//!
//! `EXT4_IOC_SHUTDOWN` without a journal flush keeps synced data and loses the rest. The ioctl is made through `perl`,
//! which every Debian has, to avoid `unsafe` in this package.

use std::env;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail};
use bascule_tests::Outcome;

/// An environment variable that is set once the process runs in a private mount namespace.
const OWN_ENV: &str = "BASCULE_OWN_MOUNTS";
/// The size of the sparse image file.
const IMAGE_BYTES: u64 = 4 << 30;
/// `_IOR('X', 125, __u32)` and `EXT4_GOING_FLAGS_NOLOGFLUSH`.
const SHUTDOWN: &str = r#"open(my $f, "<", $ARGV[0]) or die "open: $!\n"; my $flags = pack("L", 2);
defined(ioctl($f, 0x8004587d, $flags)) or die "ioctl: $!\n";"#;

/// A file-backed disk, which is unmounted on drop.
#[derive(Debug)]
pub struct LoopDisk {
    image: PathBuf,
    mount: PathBuf,
}

/// Returns why power loss cannot be simulated here, or `None` if it can.
#[must_use]
pub fn unavailable_reason() -> Option<String> {
    if !rustix::process::getuid().is_root() {
        return Some("mounting takes root".to_owned());
    }
    let missing = ["mkfs.ext4", "mount", "umount", "perl", "unshare"].into_iter().find(|program| !is_there(program));
    if let Some(program) = missing {
        return Some(format!("`{program}` is not there"));
    }
    // The only way to find out whether loop devices work is to try one.
    let tried = tempfile::tempdir().map_err(anyhow::Error::from).and_then(|folder| {
        let run = |words: &[&str]| succeed(Command::new(words[0]).args(&words[1..]).current_dir(folder.path()));
        fs::create_dir(folder.path().join("mnt"))?;
        fs::File::create(folder.path().join("image"))?.set_len(64 << 20)?;
        run(&["mkfs.ext4", "-q", "-F", "image"])?;
        run(&["unshare", "-m", "sh", "-c", "mount -o loop image mnt && umount mnt"])
    });
    tried.err().map(|error| format!("{error:#}"))
}

fn is_there(program: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    // A non-login root shell may not have the `sbin` folders in its PATH.
    env::split_paths(&path).chain(["/usr/sbin".into(), "/sbin".into()]).any(|folder| folder.join(program).is_file())
}

/// Re-executes this program in a private mount namespace.
///
/// # Errors
/// Fails if the program cannot be re-executed.
pub fn enter_own_namespace() -> Outcome {
    if env::var_os(OWN_ENV).is_some() {
        return Ok(());
    }
    let mut command = Command::new("unshare");
    command.arg("-m").arg(env::current_exe()?).args(env::args_os().skip(1)).env(OWN_ENV, "1");
    Err(command.exec()).context("`unshare` cannot be run")
}

impl LoopDisk {
    /// Creates an empty file system in `image` and mounts it at `mount`.
    ///
    /// # Errors
    /// Fails if the file system cannot be created or mounted.
    pub fn make(image: &Path, mount: &Path) -> Outcome<Self> {
        fs::create_dir_all(mount)?;
        fs::File::create(image)?.set_len(IMAGE_BYTES)?;
        succeed(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(image))?;
        let disk = Self { image: image.to_owned(), mount: mount.to_owned() };
        disk.mount()?;
        // The daemon initializes only an empty folder.
        fs::remove_dir(mount.join("lost+found"))?;
        Ok(disk)
    }

    /// Syncs the file system, so that a power cut loses only later writes.
    ///
    /// # Errors
    /// Fails if `sync` fails.
    pub fn flush(&self) -> Outcome {
        succeed(Command::new("sync").arg("-f").arg(&self.mount))
    }

    /// Cuts the power: nothing that is not synced by now reaches the disk any more.
    ///
    /// # Errors
    /// Fails if the shutdown ioctl fails.
    pub fn cut(&self) -> Outcome {
        succeed(Command::new("perl").args(["-e", SHUTDOWN]).arg(&self.mount))
    }

    /// Restores power by remounting the file system.
    ///
    /// # Errors
    /// Fails if remounting fails, for example because a file is still open.
    pub fn remount(&self) -> Outcome {
        succeed(Command::new("umount").arg(&self.mount))?;
        self.mount()
    }

    fn mount(&self) -> Outcome {
        succeed(Command::new("mount").args(["-o", "loop"]).arg(&self.image).arg(&self.mount))
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        // If this fails, the mount disappears with the namespace.
        let _ = succeed(Command::new("umount").arg("-l").arg(&self.mount));
    }
}

fn succeed(command: &mut Command) -> Outcome {
    let path = format!("{}:/usr/sbin:/sbin", env::var("PATH").unwrap_or_default());
    let output = command.env("PATH", path).stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("`{}` cannot be run", command.get_program().display()))?;
    if !output.status.success() {
        bail!("{command:?} ended with {}: {}", output.status, String::from_utf8_lossy(&output.stderr));
    }
    Ok(())
}
