//! Where backups are kept, as users write it.

use std::fmt;
use std::path::PathBuf;

/// A folder, or a prefix in a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    /// An absolute path.
    Folder(PathBuf),
    /// `s3://BUCKET/PREFIX`.
    Bucket {
        /// The bucket's name.
        name: String,
        /// Empty, or ending with `/`.
        prefix: String,
    },
}

impl Location {
    /// Parses an absolute path, or `s3://BUCKET[/PREFIX]`.
    ///
    /// # Errors
    /// Says what the text must be like, without quoting it, because a URL may contain a password.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        if text.starts_with('/') {
            return Ok(Self::Folder(text.into()));
        }
        let rest = text.strip_prefix("s3://").ok_or("must be an absolute path or `s3://BUCKET/PREFIX`")?;
        // Servers disagree on how other characters are signed.
        let is_plain = |part: &&str| {
            !matches!(*part, "" | "." | "..")
                && part.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it))
        };
        let parts: Vec<&str> = rest.trim_end_matches('/').split('/').collect();
        match parts.split_first().filter(|_| parts.iter().all(is_plain)) {
            Some((name, folders)) => Ok(Self::Bucket {
                name: (*name).to_owned(),
                prefix: folders.iter().flat_map(|it| [*it, "/"]).collect(),
            }),
            None => Err("must be `s3://BUCKET/PREFIX`, with only letters, digits and `._-` between single slashes"),
        }
    }

    /// Returns how a command names the backup `name` here.
    #[must_use]
    pub fn join(&self, name: &str) -> String {
        format!("{}/{name}", self.to_string().trim_end_matches('/'))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(path) => write!(out, "{}", path.display()),
            Self::Bucket { name, prefix } => write!(out, "s3://{name}/{prefix}"),
        }
    }
}

/// Returns the URL of a compatible server without a final `/`.
///
/// # Errors
/// Does not quote the text, because a URL may contain a password.
pub fn parse_endpoint(text: &str) -> Result<String, String> {
    let url = text.strip_suffix('/').unwrap_or(text);
    let is_plain =
        |host: &str| !host.is_empty() && host.bytes().all(|it| it.is_ascii_alphanumeric() || b".-_:[]".contains(&it));
    match url.strip_prefix("https://").or_else(|| url.strip_prefix("http://")) {
        Some(host) if is_plain(host) => Ok(url.to_owned()),
        _ => Err("must be `https://HOST[:PORT]` or `http://HOST[:PORT]`, without a login or a path".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_a_folder_or_a_plain_prefix() {
        for (text, joined) in [("/a/", "/a/x"), ("s3://b", "s3://b/x"), ("s3://b.c/p/q-1/", "s3://b.c/p/q-1/x")] {
            assert_eq!(Location::parse(text).unwrap().join("x"), joined);
        }
        for text in ["", "a", "https://b", "s3://", "s3:///p", "s3://b//p", "s3://b/../p", "s3://u:w@b", "s3://b/a b"] {
            assert!(Location::parse(text).is_err(), "{text}");
        }
    }
}
