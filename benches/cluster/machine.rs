//! System measurements: CPU time, load, raw fdatasync latency and traced syncs.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bascule_tests::Outcome;
use rustix::fs::{major, minor, syncfs};

use crate::load::Calls;

/// Clock ticks per second in `/proc`, on all current Linux architectures.
const TICKS_PER_SECOND: f64 = 100.0;
/// The unit of a block device's counters.
const SECTOR_BYTES: f64 = 512.0;
/// The size of a raw append, equal to that of an event.
const BLOCK_BYTES: usize = 1_024;

/// Processor time in seconds, and disk writes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Spent {
    /// CPU time of the measured servers.
    pub servers: f64,
    /// CPU time of the measured server that used most.
    pub busiest: f64,
    /// CPU time of this process, which runs all clients.
    pub clients: f64,
    /// CPU time of the other system's idle servers.
    pub beside: f64,
    /// CPU time of all other processes.
    pub strangers: f64,
    /// Bytes that reached the disk, from any process and from the file system itself.
    pub written_bytes: f64,
}

/// A stopwatch for CPU time.
pub struct Watch<'a> {
    servers: &'a [u32],
    beside: &'a [u32],
    at: [f64; 4],
    each_at: Vec<f64>,
    written_at: f64,
}

impl<'a> Watch<'a> {
    /// Starts measuring.
    ///
    /// # Errors
    /// Fails if `/proc` is unavailable or a process does not exist.
    pub fn start(servers: &'a [u32], beside: &'a [u32]) -> Outcome<Self> {
        let written_at = written().unwrap_or(f64::NAN);
        Ok(Self { servers, beside, at: read(servers, beside)?, each_at: of_each(servers)?, written_at })
    }

    /// Returns the CPU time used since the start.
    ///
    /// # Errors
    /// As [`Watch::start`].
    pub fn stop(&self) -> Outcome<Spent> {
        let now = read(self.servers, self.beside)?;
        let [servers, clients, beside, all] = [0, 1, 2, 3].map(|nth| now[nth] - self.at[nth]);
        let strangers = (all - servers - clients - beside).max(0.0);
        let busiest = of_each(self.servers)?.iter().zip(&self.each_at).map(|(now, at)| now - at).fold(0.0, f64::max);
        let written_bytes = written().unwrap_or(f64::NAN) - self.written_at;
        Ok(Spent { servers, busiest, clients, beside, strangers, written_bytes })
    }
}

fn read(servers: &[u32], beside: &[u32]) -> Outcome<[f64; 4]> {
    let sum = |pids: &[u32]| of_each(pids).map(|each| each.iter().sum::<f64>());
    Ok([sum(servers)?, of("self")?, sum(beside)?, busy()?])
}

/// Syncs the file system of the build folder, and returns the bytes that its device has written, if it counts them.
///
/// A process's own counter will not do: it counts a whole block of the page cache for each write to it, and such a block
/// can be many times as large as what reaches the disk.
fn written() -> Option<f64> {
    let file = File::open(std::env::current_exe().ok()?).ok()?;
    syncfs(&file).ok()?;
    let device = file.metadata().ok()?.dev();
    let counters = fs::read_to_string(format!("/sys/dev/block/{}:{}/stat", major(device), minor(device))).ok()?;
    Some(counters.split_ascii_whitespace().nth(6)?.parse::<f64>().ok()? * SECTOR_BYTES)
}

/// Returns the disk space that a folder takes. Files that a running server deletes meanwhile count as empty.
pub fn stored_bytes(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => stored_bytes(&entry.path()),
        Ok(metadata) => metadata.blocks() * SECTOR_BYTES as u64,
        Err(_) => 0,
    };
    entries.map(size).sum()
}

/// Returns the CPU time that this process's threads with this name have used, in seconds.
///
/// # Errors
/// Fails if `/proc` is unavailable.
pub fn of_threads(name: &str) -> Outcome<f64> {
    let mut seconds = 0.0;
    for thread in fs::read_dir("/proc/self/task")? {
        let thread = thread?;
        if fs::read_to_string(thread.path().join("comm")).is_ok_and(|own| own.trim_end() == name) {
            // A thread may end at any time.
            seconds += of(&format!("self/task/{}", thread.file_name().display())).unwrap_or(0.0);
        }
    }
    Ok(seconds)
}

fn of_each(pids: &[u32]) -> Outcome<Vec<f64>> {
    pids.iter().map(|pid| of(&pid.to_string())).collect()
}

fn of(process: &str) -> Outcome<f64> {
    let text = fs::read_to_string(format!("/proc/{process}/stat")).with_context(|| format!("process {process}"))?;
    // The process name may contain spaces, so parse after its closing parenthesis.
    let (_, rest) = text.rsplit_once(')').context("no name")?;
    let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
    let ticks = |at: usize| fields.get(at).and_then(|field| field.parse::<f64>().ok()).context("no times");
    Ok((ticks(11)? + ticks(12)?) / TICKS_PER_SECOND)
}

/// Returns the total time of all CPUs, excluding idle and I/O wait.
fn busy() -> Outcome<f64> {
    let text = fs::read_to_string("/proc/stat")?;
    let line = text.lines().next().context("no line of all processors")?;
    let ticks: Vec<f64> = line.split_ascii_whitespace().skip(1).filter_map(|field| field.parse().ok()).collect();
    let waiting: f64 = ticks.iter().skip(3).take(2).sum();
    Ok((ticks.iter().take(8).sum::<f64>() - waiting) / TICKS_PER_SECOND)
}

/// Returns the number of CPUs.
pub fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Describes the machine in one line.
pub fn described() -> String {
    let field = |text: &str, name: &str| {
        let line = text.lines().find(|line| line.starts_with(name)).unwrap_or_default();
        line.split_once(':').map_or_else(String::new, |(_, value)| value.trim().to_owned())
    };
    let cpu = field(&fs::read_to_string("/proc/cpuinfo").unwrap_or_default(), "model name");
    let memory = field(&fs::read_to_string("/proc/meminfo").unwrap_or_default(), "MemTotal");
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    format!("{} × {cpu}, {memory}, Linux {}", processors(), kernel.trim())
}

/// Describes the current commit and any uncommitted changes.
pub fn commit() -> String {
    let git = |words: &[&str]| {
        let done = Command::new("git").args(words).stdin(Stdio::null()).output().ok()?;
        Some(String::from_utf8_lossy(&done.stdout).trim().to_owned())
    };
    let commit = git(&["rev-parse", "--short=12", "HEAD"]).unwrap_or_else(|| "no commit".to_owned());
    let changed = git(&["status", "--porcelain", "--untracked-files=no"]).unwrap_or_default();
    match changed.lines().count() {
        0 => commit,
        count => format!("{commit} with {count} files that are not committed"),
    }
}

/// Appends and syncs for `span`, to measure the minimum cost of durability on this disk.
///
/// # Errors
/// Fails on an I/O error.
pub fn fdatasync(folder: &Path, span: Duration) -> Outcome<Calls> {
    let mut file = File::create(folder.join("bare"))?;
    let (block, began, mut times) = ([7_u8; BLOCK_BYTES], Instant::now(), Vec::new());
    while began.elapsed() < span {
        let at = Instant::now();
        file.write_all(&block)?;
        file.sync_data()?;
        times.push(u64::try_from(at.elapsed().as_micros())?);
    }
    let count = times.len() as u64;
    Calls::of(times, count, began.elapsed())
}

/// A program wrapped in `strace` to count its syncs.
pub struct Traced {
    /// The wrapper script to run instead. The program keeps the script's process id.
    pub program: PathBuf,
    folder: PathBuf,
}

impl Traced {
    /// Wraps `program`, keeping all files in `folder`. Returns `None` if `strace` is not installed.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn of(program: &Path, folder: &Path) -> Outcome<Option<Self>> {
        let there = Command::new("strace").arg("--version").stdin(Stdio::null()).stdout(Stdio::null()).status();
        if !there.is_ok_and(|status| status.success()) {
            return Ok(None);
        }
        fs::create_dir_all(folder)?;
        let script = folder.join("traced");
        // The seccomp filter lets other system calls run at full speed. `-D` keeps the program as our direct child.
        let text = format!(
            "#!/bin/sh\nexec strace -D -f --seccomp-bpf -qq -e trace=fsync,fdatasync,sync_file_range,msync,syncfs -o '{}'/syncs.$$ -- '{}' \"$@\"\n",
            folder.display(),
            program.display()
        );
        fs::write(&script, text)?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
        Ok(Some(Self { program: script, folder: folder.to_owned() }))
    }

    /// Syncs so far, of all processes.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn count(&self) -> Outcome<u64> {
        let mut count = 0;
        for file in fs::read_dir(&self.folder)? {
            let path = file?.path();
            if !path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("syncs.")) {
                continue;
            }
            let lines = BufReader::new(File::open(path)?).lines().map_while(Result::ok);
            // strace splits a call across two lines if another thread's call overlaps it.
            count += lines.filter(|line| line.contains("sync") && !line.contains("resumed>")).count() as u64;
        }
        Ok(count)
    }
}
