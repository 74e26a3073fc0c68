//! Reads a secret that the operator supplies in a file.

use std::path::Path;

use bascule_providers::credentials::read_private;

use crate::limits::SUPPLIED_SECRET_MIN_CHARS;
use crate::process::error::Error;

/// Passes the file's text to `parse`, and then wipes it. `name` is the setting or flag that names the file.
///
/// # Errors
/// Fails if the file is unreadable, open to all users, too short, or refused by `parse`.
pub fn read<T>(name: &'static str, path: &Path, parse: impl FnOnce(&str) -> Result<T, &str>) -> Result<T, Error> {
    let refused = |why: String| Error::SuppliedSecret { name, path: path.to_owned(), why };
    let text = read_private(path).map_err(|error| refused(error.to_string()))?;
    let chars = text.chars().count();
    if chars < SUPPLIED_SECRET_MIN_CHARS {
        return Err(refused(format!("it has {chars} characters, but needs at least {SUPPLIED_SECRET_MIN_CHARS}")));
    }
    parse(&text).map_err(|why| refused(why.to_owned()))
}

/// Reads `listen.admin_token_file`.
///
/// # Errors
/// Fails like [`read`], or if the token cannot be sent in a header.
pub fn admin_token(path: &Path) -> Result<String, Error> {
    read("`listen.admin_token_file`", path, |text| match text.bytes().all(|byte| byte.is_ascii_graphic()) {
        true => Ok(text.to_owned()),
        false => Err("it must be one line of ASCII characters without spaces"),
    })
}
