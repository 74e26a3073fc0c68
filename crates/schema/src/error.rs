//! Why a schema is refused, and why an event does not fit one.

/// Why a schema is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {cause}")]
pub struct SchemaError {
    /// A line and column, or a pointer such as `#/properties/id`.
    pub place: String,
    /// What is wrong there, with the limit if there is one.
    pub cause: String,
    /// Whether the text could not be read as JSON.
    pub is_syntax: bool,
}

/// Why an event does not fit a schema. Each field is short.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{path} {message} (rule {rule})")]
pub struct Violation {
    /// The place in the event, such as `detail.items[2].sku`.
    pub path: String,
    /// The keyword in the schema as its author wrote it, such as `#/properties/sku/type`.
    pub rule: String,
    /// What is wrong, as the rest of a sentence that starts with the path. It quotes no value of the event.
    pub message: String,
}

impl SchemaError {
    pub(crate) fn new(place: &str, cause: impl AsRef<str>) -> Self {
        Self {
            place: shortened(place, PLACE_LIMIT_BYTES),
            cause: shortened(cause.as_ref(), 2 * PLACE_LIMIT_BYTES),
            is_syntax: false,
        }
    }
}

impl Violation {
    pub(crate) fn new(path: &str, rule: &str, message: &str) -> Self {
        let [path, rule, message] = [path, rule, message].map(|text| shortened(text, PLACE_LIMIT_BYTES));
        Self { path, rule, message }
    }
}

pub(crate) const PLACE_LIMIT_BYTES: usize = 200;

/// Cuts the middle out of a long text. Control characters are replaced, because these texts reach logs and terminals.
pub(crate) fn shortened(text: &str, limit_bytes: usize) -> String {
    let printable = |text: &str| text.replace(char::is_control, "?");
    if text.len() <= limit_bytes {
        return printable(text);
    }
    let half = (limit_bytes - '…'.len_utf8()) / 2;
    let (head, tail) = (text.floor_char_boundary(half), text.ceil_char_boundary(text.len() - half));
    format!("{}…{}", printable(&text[..head]), printable(&text[tail..]))
}
