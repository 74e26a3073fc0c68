//! Shell quoting for printed commands that users copy or evaluate.

/// Quotes `text` as one POSIX shell word, if it needs quoting.
#[must_use]
pub fn word(text: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-+=./:@,%".contains(&byte);
    match !text.is_empty() && text.bytes().all(plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_text_stays_one_shell_word() {
        let rows = [
            ("arn:aws:iam::000000000001:role/a+b=c,d.e@f_g-h", "arn:aws:iam::000000000001:role/a+b=c,d.e@f_g-h"),
            ("", "''"),
            ("a b", "'a b'"),
            ("arn:*", "'arn:*'"),
            ("$(rm x)", "'$(rm x)'"),
            ("it's;", r"'it'\''s;'"),
            ("a\nb", "'a\nb'"),
        ];
        for (text, expected) in rows {
            assert_eq!(word(text), expected, "{text}");
        }
    }
}
