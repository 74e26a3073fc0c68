//! Reads documents, PEM files and secrets from files or stdin, with size limits.
//!
//! Files can be UTF-8 or UTF-16, with or without a byte order mark, and with any line ends. An empty file is refused;
//! the argument `''` removes a setting. A secret loses its byte order mark and one final line break. Text between PEM
//! blocks is ignored, and a damaged block is refused. An invisible character is refused by name where JSON or YAML
//! needs a normal space, or after an unquoted single word.
//!
//! In: arguments that hold a value or name a file or stdin.
//! Out: decoded text, or an error that names the source.
//! Never: quotes a secret in an error.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use bascule_api::v1::Secret;
use bascule_model::file_mode::is_systemd_credential;

use crate::error::Error;
use crate::inputs::location::{Content, ReadDocument};
use crate::limits::{DOCUMENT_MAX_BYTES, KEY_FILE_OPEN_MODE_BITS, POLICY_MAX_BYTES, SECRET_MAX_BYTES};

pub mod argument;
mod encoding;
pub mod events;
pub mod invisible;
pub mod json;
pub mod location;
pub mod pattern;
mod problem;
pub mod time;
pub mod yaml;

pub use problem::Problem;

/// The argument value that means stdin.
pub const STDIN: &str = "-";

/// Expands a leading `~` to the home folder. The shell does not expand it inside a file, or after `@` or `=`.
pub fn expand_home(path: impl AsRef<Path>) -> PathBuf {
    let path = path.as_ref();
    match (path.strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) => home.join(rest),
        _ => path.to_owned(),
    }
}

/// The file that a path argument means.
pub fn resolve(path: &Path) -> PathBuf {
    match path.is_file() {
        true => path.to_owned(),
        false => expand_home(path.to_str().and_then(argument::marked_file).unwrap_or(path)),
    }
}

/// Whether the input can be read only once, like a pipe.
pub fn is_stream(path: &Path) -> bool {
    path.as_os_str() == STDIN || resolve(path).metadata().is_ok_and(|it| !it.is_file())
}

/// Extracts the PEM blocks from the bytes of a file.
///
/// # Errors
/// Fails with [`Error::Unreadable`] if a block is damaged. The error gives the line number.
pub fn pem(what: &'static str, path: &Path, bytes: &[u8]) -> Result<String, Error> {
    bascule_pki::pem::normalize(bytes).map_err(|source| Error::Unreadable { what, path: path.to_owned(), source })
}

/// Checks that a secret can be used as a credential or header value. `origin` names its file or variable.
///
/// # Errors
/// [`Error::SecretMultiline`].
pub fn single_line(secret: Secret, origin: impl std::fmt::Display) -> Result<Secret, Error> {
    match secret.value.contains(|c: char| c.is_control() && c != '\t') {
        true => Err(Error::SecretMultiline { origin: origin.to_string() }),
        false => Ok(secret),
    }
}

/// The bytes of a file.
///
/// # Errors
/// Fails with [`Error::Unreadable`] or [`Error::TooLarge`].
pub fn bytes(what: &'static str, path: &Path, max_bytes: u64) -> Result<Vec<u8>, Error> {
    let unreadable = |source| Error::Unreadable { what, path: path.to_owned(), source };
    read_limited(what, path, File::open(resolve(path)).map_err(unreadable)?, max_bytes)
}

/// Reads a file that must be readable only by its owner.
///
/// # Errors
/// Fails like [`bytes`], or with [`Error::InsecureFileMode`].
pub fn private(what: &'static str, path: &Path, max_bytes: u64) -> Result<Vec<u8>, Error> {
    let unreadable = |source| Error::Unreadable { what, path: path.to_owned(), source };
    let file = File::open(resolve(path)).map_err(unreadable)?;
    // Check the open file, so that the path cannot be swapped between the check and the read.
    let metadata = file.metadata().map_err(unreadable)?;
    let mode = metadata.permissions().mode() & 0o7777;
    match mode & KEY_FILE_OPEN_MODE_BITS {
        0 => read_limited(what, path, file, max_bytes),
        _ if is_systemd_credential(mode, metadata.uid(), metadata.gid()) => read_limited(what, path, file, max_bytes),
        _ => Err(Error::InsecureFileMode { what, path: path.to_owned(), mode }),
    }
}

/// The text of a file.
///
/// # Errors
/// As [`bytes`], and [`Error::Encoding`].
pub fn text(what: &'static str, path: &Path, max_bytes: u64) -> Result<String, Error> {
    utf8(what, path, bytes(what, path, max_bytes)?)
}

fn read_limited(what: &'static str, path: &Path, from: impl Read, max_bytes: u64) -> Result<Vec<u8>, Error> {
    let mut all = Vec::new();
    let read = from.take(max_bytes.saturating_add(1)).read_to_end(&mut all);
    read.map_err(|source| Error::Unreadable { what, path: path.to_owned(), source })?;
    match u64::try_from(all.len()).is_ok_and(|len| len <= max_bytes) {
        true => Ok(all),
        false => Err(Error::TooLarge { what, path: path.to_owned(), max_bytes }),
    }
}

fn utf8(what: &'static str, path: &Path, bytes: Vec<u8>) -> Result<String, Error> {
    bascule_model::text::decode(&bytes).map_err(|source| Error::Encoding { what, path: path.to_owned(), source })
}

/// An input that is read line by line.
pub struct LineInput {
    /// The reader.
    pub from: Box<dyn BufRead>,
    /// The size, known only for a regular file. Reading such a file never waits for a writer.
    pub size_bytes: Option<u64>,
}

/// A command's access to files and stdin. Stdin can be read only once.
pub struct Inputs {
    stdin: Option<Box<dyn BufRead>>,
    /// The JSON that was read, so that a refusal can be traced to its line.
    documents: Vec<ReadDocument>,
}

impl Inputs {
    /// Uses `stdin` for arguments given as `-`.
    pub fn new(stdin: Box<dyn BufRead>) -> Self {
        Self { stdin: Some(stdin), documents: Vec::new() }
    }

    /// Adds file, line and column if the cluster has refused a document that the command has read.
    pub fn locate(&self, error: Error) -> Error {
        location::locate(error, &self.documents)
    }

    fn remember(&mut self, content: Content, path: &Path, text: &str) {
        self.documents.push(ReadDocument { content, path: path.to_owned(), text: text.to_owned() });
    }

    /// Like [`Self::lines`], for a document, which can also be given as JSON in place of the path.
    ///
    /// # Errors
    /// Fails like [`Self::lines`].
    pub fn document_lines(&mut self, flag: &'static str, path: &Path) -> Result<LineInput, Error> {
        let Some(text) = argument::inline(path) else { return self.lines(flag, path) };
        Ok(LineInput { from: Box::new(Cursor::new(text.to_owned())), size_bytes: Some(text.len() as u64) })
    }

    /// Like [`Self::read_text`], for a document, which can also be given as JSON in place of the path.
    ///
    /// # Errors
    /// Fails like [`Self::read_text`].
    pub fn document_text(&mut self, flag: &'static str, path: &Path) -> Result<String, Error> {
        argument::inline(path).map_or_else(|| self.read_text(flag, path), |text| Ok(text.to_owned()))
    }

    /// Lines of a file, or of stdin for `-`. The argument is never the content, so this is safe for secrets.
    ///
    /// # Errors
    /// Fails with [`Error::Unreadable`] or [`Error::StdinTwice`].
    pub fn lines(&mut self, flag: &'static str, path: &Path) -> Result<LineInput, Error> {
        let LineInput { from, size_bytes } = self.open(flag, path)?;
        let from = encoding::decoded(from).map_err(|source| Error::Unreadable {
            what: "file",
            path: path.to_owned(),
            source,
        })?;
        Ok(LineInput { from, size_bytes })
    }

    fn open(&mut self, flag: &'static str, path: &Path) -> Result<LineInput, Error> {
        if path.as_os_str() == STDIN {
            let from = self.stdin.take().ok_or(Error::StdinTwice { flag })?;
            return Ok(LineInput { from, size_bytes: None });
        }
        let unreadable = |source| Error::Unreadable { what: "file", path: path.to_owned(), source };
        let file = File::open(resolve(path)).map_err(unreadable)?;
        let about = file.metadata().map_err(unreadable)?;
        let size_bytes = about.is_file().then_some(about.len());
        Ok(LineInput { from: Box::new(BufReader::new(file)), size_bytes })
    }

    /// Reads a document argument: JSON, a path, `@FILE`, `file://FILE`, or `-` for stdin.
    ///
    /// # Errors
    /// Fails if the input is unreadable, too large or not text. Also fails if a file is empty: an empty value removes a
    /// setting, but such a file is more likely the output of a command that failed.
    pub fn document(&mut self, flag: &'static str, value: &str) -> Result<String, Error> {
        match argument::document_file(value) {
            Some(path) => self.named_file(flag, path),
            None => Ok(argument::without_mark(value).to_owned()),
        }
    }

    /// Like [`Self::document`], for a flag that takes any text. A plain path is that text, whatever files exist.
    ///
    /// # Errors
    /// Fails like [`Self::document`].
    pub fn free_text(&mut self, flag: &'static str, value: &str) -> Result<String, Error> {
        argument::marked_file(value).map_or_else(|| Ok(value.to_owned()), |path| self.named_file(flag, path))
    }

    fn named_file(&mut self, flag: &'static str, path: &Path) -> Result<String, Error> {
        let (text, content) = (self.read_text(flag, path)?, Content::of_flag(flag));
        if text.is_empty() || (content.is_some() && text.trim().is_empty()) {
            let problem = format!("`{}` is empty; check the file, or the command that writes it", path.display());
            return Err(Error::Argument { flag, problem });
        }
        if let Some(content) = content {
            self.remember(content, path, &text);
        }
        Ok(text)
    }

    /// Reads the PEM blocks from a file, or from stdin for `-`.
    ///
    /// # Errors
    /// The file cannot be read, or has a damaged block.
    pub fn pem(&mut self, flag: &'static str, path: &Path) -> Result<String, Error> {
        pem("file", path, &read_limited("file", path, self.open(flag, path)?.from, DOCUMENT_MAX_BYTES)?)
    }

    /// Like [`Self::secret`], for a credential or header value.
    ///
    /// # Errors
    /// Also [`Error::SecretMultiline`].
    pub fn credential(&mut self, flag: &'static str, path: &Path) -> Result<Secret, Error> {
        single_line(self.secret(flag, path)?, path.display())
    }

    /// Reads a policy: JSON, a file, or stdin for `-`.
    ///
    /// # Errors
    /// Fails if the input is unreadable, too large or not text.
    pub fn policy(&mut self, flag: &'static str, path: &Path) -> Result<String, Error> {
        let (what, name) = ("policy document", argument::name(path));
        let bytes = read_limited(what, name, self.document_lines(flag, path)?.from, POLICY_MAX_BYTES)?;
        utf8(what, name, bytes).inspect(|text| self.remember(Content::Policy, name, text))
    }

    /// The whole text of a file, or of stdin for `-`.
    ///
    /// # Errors
    /// Fails if the input is unreadable, too large or not text.
    pub fn read_text(&mut self, flag: &'static str, path: &Path) -> Result<String, Error> {
        let bytes = read_limited("file", path, self.lines(flag, path)?.from, DOCUMENT_MAX_BYTES)?;
        utf8("file", path, bytes)
    }

    /// Reads a secret from a file, or from stdin for `-`. Strips one trailing newline, which editors add.
    ///
    /// # Errors
    /// Fails if the input is unreadable, empty, too large or not text. Errors never contain the secret.
    pub fn secret(&mut self, flag: &'static str, path: &Path) -> Result<Secret, Error> {
        let what = "secret file";
        let from = self.lines(flag, path).map_err(|error| match error {
            Error::Unreadable { path, source, .. } => Error::Unreadable { what, path, source },
            other => other,
        })?;
        // Allow two extra bytes for the newline.
        let mut value = utf8(what, path, read_limited(what, path, from.from, SECRET_MAX_BYTES + 2)?)?;
        if value.ends_with('\n') {
            value.pop();
            if value.ends_with('\r') {
                value.pop();
            }
        }
        match value.len() {
            0 => Err(Error::SecretEmpty { path: path.to_owned() }),
            len if len as u64 > SECRET_MAX_BYTES => {
                Err(Error::TooLarge { what, path: path.to_owned(), max_bytes: SECRET_MAX_BYTES })
            }
            _ => Ok(Secret { value }),
        }
    }
}

/// Reads one line without its newline. Returns `None` at the end of the input.
///
/// # Errors
/// Fails on an I/O error, or with `InvalidData` if the line exceeds `max_bytes`. The reader is unusable afterwards.
pub fn line(from: &mut dyn BufRead, max_bytes: u64) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    from.take(max_bytes.saturating_add(1)).read_until(b'\n', &mut line)?;
    if line.is_empty() {
        return Ok(None);
    }
    if line.last() == Some(&b'\n') {
        line.pop();
    } else if line.len() as u64 > max_bytes {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("a line is longer than {max_bytes} bytes")));
    }
    if line.last() == Some(&b'\r') {
        line.pop();
    }
    Ok(Some(line))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inputs(stdin: &[u8]) -> Inputs {
        Inputs::new(Box::new(Cursor::new(stdin.to_vec())))
    }

    #[test]
    fn secrets_drop_one_trailing_newline_and_never_appear_in_errors() {
        let long = [vec![b'x'; 8_192], b"\r\n".to_vec()].concat();
        let longer = vec![b'x'; 8_193];
        type Row<'a> = (&'a [u8], Result<&'a [u8], &'a str>);
        let rows: [Row<'_>; 10] = [
            (b"\xef\xbb\xbfhunter2\r\n", Ok(b"hunter2")),
            (b"\xff\xfea\0\r\0\n\0", Ok(b"a")),
            (b"hunter2", Ok(b"hunter2")),
            (b"hunter2\n", Ok(b"hunter2")),
            (b"hunter2\r\n", Ok(b"hunter2")),
            (b" hunter2\n\n", Ok(b" hunter2\n")),
            (b"\n", Err("the secret file `-` is empty")),
            (b"hunter2\xff", Err("cannot decode the secret file `-`")),
            (&long, Ok(&long[..8_192])),
            (&longer, Err("the secret file `-` is larger than `8192` bytes")),
        ];
        for (text, expected) in rows {
            let read = inputs(text).secret("--basic-password-file", Path::new(STDIN));
            match (read, expected) {
                (Ok(secret), Ok(wanted)) => {
                    assert_eq!(secret.value.as_bytes(), wanted);
                    assert!(!format!("{secret:?}").contains("hunter2"));
                }
                (Err(error), Err(wanted)) => {
                    assert_eq!(error.to_string(), wanted);
                    assert!(!format!("{error:?}").contains("hunter2"), "{error:?}");
                }
                (other, _) => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn documents_are_read_from_argument_file_or_stdin() {
        let mut all = inputs(b"{\"a\":1}");
        assert_eq!(all.document("--detail", "{}").unwrap(), "{}");
        assert_eq!(all.document("--detail", "-").unwrap(), "{\"a\":1}");
        assert!(matches!(all.document("--event", "-"), Err(Error::StdinTwice { flag: "--event" })));
        let empty = inputs(b"\r\n").document("--policy", "-").unwrap_err().to_string();
        assert!(empty.contains("`-` is empty; check the file"), "{empty}");
        assert!(all.document("--detail", "@Cargo.toml").unwrap().contains("bascule-cli"));
        assert!(matches!(all.document("--detail", "@/nowhere/at/all"), Err(Error::Unreadable { .. })));
        assert!(matches!(
            all.secret("--signing-secret-file", Path::new("/nowhere/at/all")),
            Err(Error::Unreadable { what: "secret file", .. })
        ));
    }

    #[test]
    fn input_is_split_at_line_endings() {
        let mut from = Cursor::new(b"a\r\n\nbcd\ne".to_vec());
        let mut seen = Vec::new();
        while let Some(read) = line(&mut from, 3).unwrap() {
            seen.push(String::from_utf8(read).unwrap());
        }
        assert_eq!(seen, ["a", "", "bcd", "e"]);
        assert!(line(&mut Cursor::new(b"abcd".to_vec()), 3).is_err());
        assert!(line(&mut Cursor::new(b"abcd\n".to_vec()), 3).is_err());
    }
}
