//! A strict JSON parser. It keeps duplicate keys so that the policy parser can reject them, and keeps numbers as
//! written.

use crate::error::InvalidPolicy;
use crate::limits::DOCUMENT_LIMIT_DEPTH;

/// A JSON value.
#[derive(Debug, Clone, PartialEq)]
pub enum JsonNode {
    Null,
    Boolean(bool),
    Number(String),
    Text(String),
    List(Vec<JsonNode>),
    /// In order, repeated keys included.
    Object(Vec<(String, JsonNode)>),
}

impl JsonNode {
    /// Returns the value's type name for messages.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean(_) => "a boolean",
            Self::Number(_) => "a number",
            Self::Text(_) => "a string",
            Self::List(_) => "an array",
            Self::Object(_) => "an object",
        }
    }
}

/// Parses `text` as exactly one JSON value.
pub fn read(text: &str) -> Result<JsonNode, InvalidPolicy> {
    let mut reader = StrictJsonParser { text, at: 0 };
    let node = reader.value(0)?;
    match reader.peek() {
        None => Ok(node),
        Some(_) => Err(reader.refused("unexpected text after the policy")),
    }
}

/// Counts the characters of valid JSON text, excluding whitespace outside strings.
pub fn characters_without_space(text: &str) -> usize {
    let (mut count, mut inside, mut escaped) = (0, false, false);
    for letter in text.chars() {
        if inside || !matches!(letter, ' ' | '\t' | '\n' | '\r') {
            count += 1;
        }
        if letter == '"' && !escaped {
            inside = !inside;
        }
        escaped = inside && letter == '\\' && !escaped;
    }
    count
}

struct StrictJsonParser<'t> {
    text: &'t str,
    at: usize,
}

impl StrictJsonParser<'_> {
    fn refused(&self, reason: &'static str) -> InvalidPolicy {
        InvalidPolicy::Json { at: self.at, reason }
    }

    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    /// Skips whitespace and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        while matches!(self.byte(), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.at += 1;
        }
        self.byte()
    }

    fn takes(&mut self, byte: u8) -> bool {
        let there = self.peek() == Some(byte);
        self.at += usize::from(there);
        there
    }

    /// Recurses no deeper than the limit.
    fn value(&mut self, depth: usize) -> Result<JsonNode, InvalidPolicy> {
        match self.peek() {
            Some(b'{' | b'[') if depth == DOCUMENT_LIMIT_DEPTH => {
                Err(InvalidPolicy::TooDeep { at: self.at, limit: DOCUMENT_LIMIT_DEPTH })
            }
            Some(b'{') => self.object(depth + 1),
            Some(b'[') => self.list(depth + 1),
            Some(b'"') => self.string().map(JsonNode::Text),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ => self.word(),
        }
    }

    fn object(&mut self, depth: usize) -> Result<JsonNode, InvalidPolicy> {
        self.at += 1;
        let mut members = Vec::new();
        if self.takes(b'}') {
            return Ok(JsonNode::Object(members));
        }
        loop {
            if self.peek() != Some(b'"') {
                return Err(self.refused("expected a key in double quotes"));
            }
            let key = self.string()?;
            if !self.takes(b':') {
                return Err(self.refused("expected a colon"));
            }
            members.push((key, self.value(depth)?));
            if self.takes(b'}') {
                return Ok(JsonNode::Object(members));
            }
            if !self.takes(b',') {
                return Err(self.refused("expected a comma or `}`"));
            }
        }
    }

    fn list(&mut self, depth: usize) -> Result<JsonNode, InvalidPolicy> {
        self.at += 1;
        let mut items = Vec::new();
        if self.takes(b']') {
            return Ok(JsonNode::List(items));
        }
        loop {
            items.push(self.value(depth)?);
            if self.takes(b']') {
                return Ok(JsonNode::List(items));
            }
            if !self.takes(b',') {
                return Err(self.refused("expected a comma or `]`"));
            }
        }
    }

    fn word(&mut self) -> Result<JsonNode, InvalidPolicy> {
        let rest = &self.text[self.at..];
        for (word, node) in
            [("null", JsonNode::Null), ("true", JsonNode::Boolean(true)), ("false", JsonNode::Boolean(false))]
        {
            if rest.starts_with(word) {
                self.at += word.len();
                return Ok(node);
            }
        }
        Err(self.refused("expected a value"))
    }

    fn digits(&mut self) -> Result<(), InvalidPolicy> {
        let from = self.at;
        while self.byte().is_some_and(|byte| byte.is_ascii_digit()) {
            self.at += 1;
        }
        if self.at == from { Err(self.refused("expected a digit")) } else { Ok(()) }
    }

    fn number(&mut self) -> Result<JsonNode, InvalidPolicy> {
        let from = self.at;
        self.at += usize::from(self.byte() == Some(b'-'));
        let zero = self.byte() == Some(b'0');
        let whole = self.at;
        self.digits()?;
        if zero && self.at > whole + 1 {
            return Err(self.refused("a number may not begin with zeros"));
        }
        if self.byte() == Some(b'.') {
            self.at += 1;
            self.digits()?;
        }
        if matches!(self.byte(), Some(b'e' | b'E')) {
            self.at += 1;
            self.at += usize::from(matches!(self.byte(), Some(b'+' | b'-')));
            self.digits()?;
        }
        Ok(JsonNode::Number(self.text[from..self.at].to_owned()))
    }

    fn string(&mut self) -> Result<String, InvalidPolicy> {
        self.at += 1;
        let mut out = String::new();
        loop {
            let plain = self.at;
            while self.byte().is_some_and(|byte| byte >= 0x20 && byte != b'"' && byte != b'\\') {
                self.at += 1;
            }
            out.push_str(&self.text[plain..self.at]);
            match self.byte() {
                Some(b'"') => {
                    self.at += 1;
                    return Ok(out);
                }
                Some(b'\\') => {
                    let letter = self.escape()?;
                    out.push(letter);
                }
                Some(_) => return Err(self.refused("a control character must be escaped")),
                None => return Err(self.refused("unterminated string")),
            }
        }
    }

    fn escape(&mut self) -> Result<char, InvalidPolicy> {
        self.at += 1;
        let letter = match self.byte() {
            Some(byte @ (b'"' | b'\\' | b'/')) => char::from(byte),
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{C}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'u') => return self.scalar(),
            _ => return Err(self.refused("invalid escape sequence")),
        };
        self.at += 1;
        Ok(letter)
    }

    /// Parses a Unicode escape, starting at the `u`.
    fn scalar(&mut self) -> Result<char, InvalidPolicy> {
        let first = self.unit()?;
        if !(0xD800..0xDC00).contains(&first) {
            return char::from_u32(first).ok_or_else(|| self.refused("unpaired UTF-16 surrogate"));
        }
        if self.byte() != Some(b'\\') {
            return Err(self.refused("unpaired UTF-16 surrogate"));
        }
        self.at += 1;
        let second = self.unit()?;
        let low = second.checked_sub(0xDC00).filter(|low| *low < 0x400);
        low.and_then(|low| char::from_u32(0x1_0000 + ((first - 0xD800) << 10) + low))
            .ok_or_else(|| self.refused("unpaired UTF-16 surrogate"))
    }

    fn unit(&mut self) -> Result<u32, InvalidPolicy> {
        let digits = self.text.get(self.at + 1..self.at + 5);
        let unit = digits.filter(|_| self.byte() == Some(b'u')).and_then(hexadecimal);
        self.at += 5;
        unit.ok_or(InvalidPolicy::Json { at: self.at - 5, reason: "expected four hexadecimal digits" })
    }
}

fn hexadecimal(digits: &str) -> Option<u32> {
    // `from_str_radix` would also accept a sign.
    digits.bytes().all(|byte| byte.is_ascii_hexdigit()).then(|| u32::from_str_radix(digits, 16).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_original_text() {
        for text in ["0", "-0", "7", "10", "-120", "0.5", "-0.050", "12.25", "1e5", "1E5", "1e+05", "1e-5", "-1.5E-10"]
        {
            assert_eq!(read(text), Ok(JsonNode::Number(text.to_owned())), "{text}");
            let listed = JsonNode::List(vec![JsonNode::Number(text.to_owned()), JsonNode::Null]);
            assert_eq!(read(&format!(" [ {text} , null ] ")), Ok(listed), "{text}");
        }
        let refused = [
            ("-", 1, "expected a digit"),
            ("+1", 0, "expected a value"),
            (".5", 0, "expected a value"),
            ("01", 2, "a number may not begin with zeros"),
            ("-012", 4, "a number may not begin with zeros"),
            ("00", 2, "a number may not begin with zeros"),
            ("1.", 2, "expected a digit"),
            ("1.e5", 2, "expected a digit"),
            ("1e", 2, "expected a digit"),
            ("1e+", 3, "expected a digit"),
            ("1e5.5", 3, "unexpected text after the policy"),
            ("1x", 1, "unexpected text after the policy"),
            ("--1", 1, "expected a digit"),
        ];
        for (text, at, reason) in refused {
            assert_eq!(read(text), Err(InvalidPolicy::Json { at, reason }), "{text}");
        }
    }

    #[test]
    fn strings_are_read_with_their_escapes() {
        let rows = [
            (r#""""#, ""),
            (r#""a b""#, "a b"),
            (r#""\"\\\/\b\f\n\r\t""#, "\"\\/\u{8}\u{C}\n\r\t"),
            (r#""\u0041\u00e4\u20AC""#, "Aä€"),
            (r#""\ud83d\ude00x""#, "😀x"),
            (r#""\uD800\uDC00\uDBFF\uDFFF""#, "\u{10000}\u{10FFFF}"),
            ("\"ä€😀\u{7F}\"", "ä€😀\u{7F}"),
        ];
        for (text, expected) in rows {
            assert_eq!(read(text), Ok(JsonNode::Text(expected.to_owned())), "{text}");
            let object = JsonNode::Object(vec![(expected.to_owned(), JsonNode::Boolean(true))]);
            assert_eq!(read(&format!("{{{text}:true}}")), Ok(object), "{text}");
        }
        let half = "unpaired UTF-16 surrogate";
        let digits = "expected four hexadecimal digits";
        let refused = [
            ("\"a", 2, "unterminated string"),
            ("\"a\\", 3, "invalid escape sequence"),
            ("\"\\x\"", 2, "invalid escape sequence"),
            ("\"a\nb\"", 2, "a control character must be escaped"),
            ("\"\u{1F}\"", 1, "a control character must be escaped"),
            (r#""\u12""#, 2, digits),
            (r#""\u+123""#, 2, digits),
            (r#""\u00g0""#, 2, digits),
            (r#""\ud800""#, 7, half),
            (r#""\udc00""#, 7, half),
            (r#""\ud800\u0041""#, 13, half),
            (r#""\ud800\ue000""#, 13, half),
            (r#""\ud800\n""#, 8, digits),
        ];
        for (text, at, reason) in refused {
            assert_eq!(read(text), Err(InvalidPolicy::Json { at, reason }), "{text}");
        }
    }

    #[test]
    fn literals_arrays_and_objects_parse_completely() {
        let number = |text: &str| JsonNode::Number(text.to_owned());
        let rows = [
            ("null", JsonNode::Null),
            ("true", JsonNode::Boolean(true)),
            (" false\r\n\t", JsonNode::Boolean(false)),
            ("[]", JsonNode::List(vec![])),
            ("{ }", JsonNode::Object(vec![])),
            ("[1,[2]]", JsonNode::List(vec![number("1"), JsonNode::List(vec![number("2")])])),
            ("{\"a\":1,\"a\":2}", JsonNode::Object(vec![("a".to_owned(), number("1")), ("a".to_owned(), number("2"))])),
        ];
        for (text, expected) in rows {
            assert_eq!(read(text), Ok(expected), "{text}");
        }
        let refused = [
            ("", 0, "expected a value"),
            ("nul", 0, "expected a value"),
            ("True", 0, "expected a value"),
            ("[1", 2, "expected a comma or `]`"),
            ("[1 2]", 3, "expected a comma or `]`"),
            ("[1,]", 3, "expected a value"),
            ("[", 1, "expected a value"),
            ("{1:2}", 1, "expected a key in double quotes"),
            ("{\"a\" 1}", 5, "expected a colon"),
            ("{\"a\":1", 6, "expected a comma or `}`"),
            ("{\"a\":1,}", 7, "expected a key in double quotes"),
            ("{}{}", 2, "unexpected text after the policy"),
        ];
        for (text, at, reason) in refused {
            assert_eq!(read(text), Err(InvalidPolicy::Json { at, reason }), "{text}");
        }
        let deep = |count: usize| format!("{}{}", "[".repeat(count), "]".repeat(count));
        assert!(read(&deep(DOCUMENT_LIMIT_DEPTH)).is_ok());
        let at = DOCUMENT_LIMIT_DEPTH;
        assert_eq!(read(&deep(at + 1)), Err(InvalidPolicy::TooDeep { at, limit: DOCUMENT_LIMIT_DEPTH }));
        assert_eq!(
            read(&"{\"a\":".repeat(at + 1)),
            Err(InvalidPolicy::TooDeep { at: 5 * at, limit: DOCUMENT_LIMIT_DEPTH })
        );
    }

    #[test]
    fn whitespace_counts_only_inside_strings() {
        for (text, count) in [
            ("{ \"a\" :\t\"b c\"\r\n}", 11),
            (r#"{"a":"x\" y"}"#, 13),
            (r#"{"a":"x\\" , "b":1}"#, 17),
            (r#"{"a":"x\\\" "}"#, 14),
            ("[ \"ä \" ]", 6),
        ] {
            assert_eq!(characters_without_space(text), count, "{text}");
        }
    }
}
