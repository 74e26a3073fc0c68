//! Reads the entries of `Action`.

use crate::kind::LanguageVersion;
use crate::template::{PolicyTemplate, Wildcards};

/// Reads an entry of `Action`: `*`, or `service:name` with wildcards in the name. Kept in lower case.
pub fn read(text: &str) -> Result<PolicyTemplate, String> {
    // Actions have no variables in any version.
    let template = PolicyTemplate::read(text, LanguageVersion::V2008, Wildcards::Active)?.lowered();
    if template.is_everything() {
        return Ok(template);
    }
    let (service, name) = text.split_once(':').unwrap_or_default();
    let service_fine = service.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let name_fine = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'*' | b'?'));
    if service.is_empty() || name.is_empty() || !service_fine || !name_fine {
        return Err("it must be `*` or `service:Name`, with wildcards only in the name".to_owned());
    }
    Ok(template)
}
