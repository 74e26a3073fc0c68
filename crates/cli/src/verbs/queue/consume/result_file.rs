//! The file in which a command of `queue consume` says what happens to its message next.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bascule_api::client::failure::Failure;
use bascule_cli_io::inputs::time;

/// More than the longest reason that a message keeps.
const READ_MAX_BYTES: u64 = 8_192;

/// An empty file that only this user can read. It is removed when this is dropped.
pub(super) struct ResultFile(PathBuf);

impl ResultFile {
    /// `id` must be random, since other users can create files in the same folder.
    pub(super) fn create(folder: &Path, id: &str) -> io::Result<Self> {
        // The command may change its directory.
        let path = std::path::absolute(folder.join(format!("bascule-result-{id}")))?;
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        Ok(Self(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    /// Returns what the command wrote, if anything. `ending` is the reason if it gave none.
    pub(super) fn read(&self, ending: &str) -> Option<Failure> {
        // A command may clean up temporary files, and opening anything but a file could block.
        if !self.0.is_file() {
            return None;
        }
        let mut bytes = Vec::new();
        match File::open(&self.0).and_then(|file| file.take(READ_MAX_BYTES).read_to_end(&mut bytes)) {
            Ok(_) => parse(&String::from_utf8_lossy(&bytes), ending),
            Err(error) => Some(Failure::new(format_args!("cannot read BASCULE_RESULT_FILE: {error}"))),
        }
    }
}

impl Drop for ResultFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

/// Text that makes no sense is a failure too, because the command did not mean to have its message deleted.
fn parse(text: &str, ending: &str) -> Option<Failure> {
    let or_ending = |reason: &str| if reason.is_empty() { ending.to_owned() } else { reason.to_owned() };
    let failure = match first_word(text) {
        ("", _) => return None,
        ("give-up", reason) => Some(Failure::give_up(or_ending(reason))),
        ("retry-after", rest) => {
            let (delay, reason) = first_word(rest);
            let delay = time::period(delay).ok().map(|seconds| Duration::from_secs(seconds.into()));
            delay.map(|delay| Failure::retry_after(delay, or_ending(reason)))
        }
        _ => None,
    };
    failure.or_else(|| {
        let expected = "`retry-after DURATION [REASON]` or `give-up [REASON]`";
        Some(Failure::new(format_args!("BASCULE_RESULT_FILE must hold {expected}, but holds `{:.200}`", text.trim())))
    })
}

fn first_word(text: &str) -> (&str, &str) {
    let text = text.trim();
    text.split_once(char::is_whitespace).map_or((text, ""), |(word, rest)| (word, rest.trim_start()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_is_a_word_and_a_reason() {
        let after = |seconds, reason| Some(Failure::retry_after(Duration::from_secs(seconds), reason));
        for (text, expected) in [
            ("", None),
            (" \n", None),
            ("give-up\n", Some(Failure::give_up("ending"))),
            ("give-up  no such\norder\n", Some(Failure::give_up("no such\norder"))),
            ("retry-after 0", after(0, "ending")),
            ("retry-after 1m30s the bank is closed\n", after(90, "the bank is closed")),
        ] {
            assert_eq!(parse(text, "ending"), expected, "{text}");
        }
        for text in ["retry-after", "retry-after -1", "retry-after soon x", "give up", "ok"] {
            let failure = parse(text, "ending").unwrap();
            assert_eq!(failure, Failure::new(failure.reason()), "{text}");
            assert!(failure.reason().ends_with(&format!("but holds `{text}`")), "{failure:?}");
        }
    }

    #[test]
    fn the_file_is_new_and_is_removed() {
        let folder = tempfile::tempdir().unwrap();
        let file = ResultFile::create(folder.path(), "a").unwrap();
        assert!(ResultFile::create(folder.path(), "a").is_err());
        assert_eq!(file.read(""), None);
        fs::write(file.path(), b"give-up \xff").unwrap();
        assert_eq!(file.read(""), Some(Failure::give_up("\u{fffd}")));
        drop(file);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
