//! Parses a pattern into alternatives. Each `$or` branch is combined with every alternative parsed so far. If a path is
//! repeated, the later condition wins.

use crate::address::{Address, Block};
use crate::ast::{Conjunction, Matcher, Path, Pattern, Range, Text};
use crate::cost;
use crate::error::{Excess, Invalid};
use crate::explain;
use crate::json::{Reader, Token};
use crate::limits::{OR_LIMIT_COMBINATIONS, PATTERN_LIMIT_BYTES, PATTERN_LIMIT_DEPTH};
use crate::number::Number;
use crate::wildcard;

/// Builds a matcher from an operand.
type Build = fn(Text) -> Result<Matcher, Invalid>;

/// The key of a list of alternatives.
pub const OR: &[u8] = b"$or";
/// Names of operators.
pub const RESERVED: [&[u8]; 9] = [
    b"exists",
    b"prefix",
    b"suffix",
    b"anything-but",
    b"numeric",
    b"cidr",
    b"wildcard",
    b"equals-ignore-case",
    b"exactly",
];

/// See [`Pattern::parse`].
pub fn pattern(text: &str) -> Result<Pattern, Invalid> {
    pattern_with_replaced(text).map(|(pattern, _)| pattern)
}

/// See [`Pattern::parse_stored`].
pub fn stored_pattern(text: &str) -> Result<Pattern, Invalid> {
    read(&mut Parser { allow_or_field: true, ..Parser::new(text) }).map(|(pattern, _)| pattern)
}

/// Parses a pattern and also returns the paths whose condition was replaced by a later one.
pub fn pattern_with_replaced(text: &str) -> Result<(Pattern, Vec<Path>), Invalid> {
    read(&mut Parser::new(text))
}

/// The byte offset at which an invalid pattern is refused.
pub fn error_offset(text: &str) -> Option<usize> {
    let mut parser = Parser::new(text);
    match read(&mut parser).err()? {
        Invalid::Complex(_) => None,
        Invalid::Character { .. } | Invalid::Ended => Some(parser.reader.offset()),
        _ => {
            let token = text.get(parser.token_offset..)?.trim_start_matches([' ', '\t', '\r', '\n', ',']);
            Some(text.len() - token.len())
        }
    }
}

fn read(parser: &mut Parser<'_>) -> Result<(Pattern, Vec<Path>), Invalid> {
    match parser.token()? {
        Token::ObjectStart => {
            let Alternatives { all, .. } = parser.object(Alternatives::one(), false)?;
            cost::check(&all).map_err(Invalid::Complex)?;
            Ok((Pattern { alternatives: all }, std::mem::take(&mut parser.replaced)))
        }
        _ => Err(Invalid::NotAnObject),
    }
}

struct Parser<'t> {
    reader: Reader<'t>,
    /// Where the reader was before the latest token.
    token_offset: usize,
    /// Whether `$or` with an object is an ordinary field name.
    allow_or_field: bool,
    path: Path,
    depth: usize,
    /// Estimated memory of all live alternatives.
    taken_bytes: usize,
    replaced: Vec<Path>,
}

/// Alternatives and their estimated memory.
#[derive(Clone)]
struct Alternatives {
    all: Vec<Conjunction>,
    bytes: usize,
}

impl Alternatives {
    /// Creates a single empty alternative.
    fn one() -> Self {
        Self { all: vec![Conjunction::new()], bytes: 0 }
    }
}

impl<'t> Parser<'t> {
    fn new(text: &'t str) -> Self {
        Self {
            reader: Reader::new(text),
            token_offset: 0,
            allow_or_field: false,
            path: Path::new(),
            depth: 0,
            taken_bytes: 0,
            replaced: Vec::new(),
        }
    }

    fn token(&mut self) -> Result<Token<'t>, Invalid> {
        self.token_offset = self.reader.offset();
        self.reader.next()?.ok_or(Invalid::Ended)
    }

    /// Parses the rest of an object and adds its fields to every alternative.
    fn object(&mut self, mut alternatives: Alternatives, in_or: bool) -> Result<Alternatives, Invalid> {
        self.depth += 1;
        if self.depth > PATTERN_LIMIT_DEPTH {
            return Err(Invalid::Deep { limit: PATTERN_LIMIT_DEPTH });
        }
        let mut empty = true;
        while let Token::Key(key) = self.token()? {
            empty = false;
            if in_or && RESERVED.contains(&key.as_slice()) {
                return Err(Invalid::OrReserved { name: lossy(&key) });
            }
            let value = self.token()?;
            if key == OR && value == Token::ArrayStart {
                let next = self.or(&alternatives)?;
                self.taken_bytes -= alternatives.bytes;
                alternatives = next;
                continue;
            }
            if key == OR && value == Token::ObjectStart && !self.allow_or_field {
                return Err(Invalid::OrNotArray);
            }
            let above = self.path.len();
            self.path.extend(key.split(|byte| *byte == b'.').map(Text::from));
            match value {
                Token::ObjectStart => alternatives = self.object(alternatives, false)?,
                Token::ArrayStart => {
                    let matchers = self.values().map_err(|why| why.of_field(&self.path))?;
                    self.put(&mut alternatives, &matchers)?;
                }
                _ => return Err(Invalid::Scalars { field: lossy(&key) }),
            }
            self.path.truncate(above);
        }
        self.depth -= 1;
        if empty { Err(Invalid::EmptyObject) } else { Ok(alternatives) }
    }

    /// Adds the current field's matchers to every alternative.
    fn put(&mut self, alternatives: &mut Alternatives, matchers: &[Matcher]) -> Result<(), Invalid> {
        let bytes = cost::bytes(&self.path, matchers);
        // Check the limit before allocating the copies.
        self.reserve_bytes(bytes * alternatives.all.len())?;
        alternatives.bytes += bytes * alternatives.all.len();
        let mut is_replaced = false;
        for alternative in &mut alternatives.all {
            if let Some(earlier) = alternative.insert(self.path.clone(), matchers.to_vec()) {
                let earlier = cost::bytes(&self.path, &earlier);
                (self.taken_bytes, alternatives.bytes) = (self.taken_bytes - earlier, alternatives.bytes - earlier);
                is_replaced = true;
            }
        }
        if is_replaced {
            self.replaced.push(self.path.clone());
        }
        Ok(())
    }

    fn reserve_bytes(&mut self, bytes: usize) -> Result<(), Invalid> {
        self.taken_bytes += bytes;
        if self.taken_bytes <= PATTERN_LIMIT_BYTES {
            return Ok(());
        }
        let (what, found) = ("bytes across all `$or` combinations", self.taken_bytes);
        Err(self.excess(what, found, PATTERN_LIMIT_BYTES))
    }

    fn excess(&self, what: &'static str, found: usize, limit: usize) -> Invalid {
        Invalid::Complex(Excess { field: explain::joined(&self.path), what, found, limit })
    }

    fn or(&mut self, before: &Alternatives) -> Result<Alternatives, Invalid> {
        let mut alternatives = Alternatives { all: Vec::new(), bytes: 0 };
        let mut objects = 0;
        loop {
            match self.token()? {
                Token::ObjectStart => {
                    self.reserve_bytes(before.bytes)?;
                    let mut more = self.object(before.clone(), true)?;
                    alternatives.all.append(&mut more.all);
                    alternatives.bytes += more.bytes;
                }
                Token::ArrayEnd if objects < 2 => return Err(Invalid::OrCount),
                Token::ArrayEnd => return Ok(alternatives),
                _ => return Err(Invalid::OrMember),
            }
            objects += 1;
            let found = alternatives.all.len();
            if found > OR_LIMIT_COMBINATIONS {
                return Err(self.excess("combinations of `$or`", found, OR_LIMIT_COMBINATIONS));
            }
        }
    }

    /// Reads the rest of a field's array.
    fn values(&mut self) -> Result<Vec<Matcher>, Invalid> {
        let mut matchers = Vec::new();
        loop {
            matchers.push(match self.token()? {
                Token::ArrayEnd if matchers.is_empty() => return Err(Invalid::EmptyArray),
                Token::ArrayEnd => return Ok(matchers),
                Token::ObjectStart => self.operator()?,
                Token::Null => Matcher::Null,
                Token::Boolean(value) => Matcher::Boolean(value),
                Token::Number(text) => Matcher::Number(Number::read(text)),
                Token::String(text) => exact(&text),
                _ => return Err(Invalid::Value),
            });
        }
    }

    fn operator(&mut self) -> Result<Matcher, Invalid> {
        let Token::Key(name) = self.token()? else { return Err(Invalid::OneKey) };
        let matcher = match name.as_slice() {
            b"exists" => match self.token()? {
                Token::Boolean(exists) => Matcher::Exists(exists),
                _ => return Err(Invalid::Exists),
            },
            b"exactly" => Matcher::String(self.string("exactly")?),
            b"prefix" => self.affix("prefix", Matcher::Prefix, Matcher::PrefixIgnoreCase)?,
            b"suffix" => self.affix("suffix", Matcher::Suffix, Matcher::SuffixIgnoreCase)?,
            b"equals-ignore-case" => Matcher::EqualsIgnoreCase(self.string("equals-ignore-case")?),
            b"wildcard" => Matcher::Wildcard(wildcard::read(&self.string("wildcard")?)?),
            // EventBridge's error text for `cidr` says "prefix".
            b"cidr" => Matcher::Cidr(Block::read(&lossy(&self.string("prefix")?))?),
            b"numeric" => self.numeric()?,
            b"anything-but" => self.anything_but()?,
            _ => return Err(Invalid::Operator { name: lossy(&name) }),
        };
        self.end(matcher)
    }

    /// Expects the end of the object and returns `matcher`.
    fn end(&mut self, matcher: Matcher) -> Result<Matcher, Invalid> {
        match self.token()? {
            Token::ObjectEnd => Ok(matcher),
            _ => Err(Invalid::OneKey),
        }
    }

    fn string(&mut self, operator: &'static str) -> Result<Text, Invalid> {
        match self.token()? {
            Token::String(text) => Ok(text.into()),
            _ => Err(Invalid::NotAString { operator }),
        }
    }

    fn affix(
        &mut self,
        operator: &'static str,
        plain: fn(Text) -> Matcher,
        folded: fn(Text) -> Matcher,
    ) -> Result<Matcher, Invalid> {
        match self.token()? {
            Token::String(text) => Ok(plain(text.into())),
            Token::ObjectStart => match self.token()? {
                Token::Key(key) if key == b"equals-ignore-case" => {
                    let text = self.string("equals-ignore-case")?;
                    self.end(folded(text))
                }
                Token::Key(key) => Err(Invalid::Nested { operator, name: lossy(&key) }),
                _ => Err(Invalid::OneKey),
            },
            _ => Err(Invalid::NotAString { operator }),
        }
    }

    fn numeric(&mut self) -> Result<Matcher, Invalid> {
        if self.token()? != Token::ArrayStart {
            return Err(Invalid::Numeric);
        }
        let first = match self.token()? {
            Token::String(text) => lossy(&text),
            other => return Err(Invalid::NumericMember { found: token_text(&other) }),
        };
        match first.as_str() {
            "=" => {
                let Token::Number(text) = self.token()? else {
                    return Err(Invalid::NumericValue { operator: "equals" });
                };
                operand(text, "equals")?;
                self.terms(Matcher::Number(Number::read(text)))
            }
            "<" | "<=" => {
                let top = self.bound(if first == "<" { "<" } else { "<=" })?;
                self.terms(Matcher::Numeric(Range { bottom: None, top: Some((top, first == "<=")) }))
            }
            ">" | ">=" => {
                let bottom = (self.bound(if first == ">" { ">" } else { ">=" })?, first == ">=");
                self.upper(bottom)
            }
            _ => Err(Invalid::NumericOperator { found: first }),
        }
    }

    /// Reads the optional upper bound of a range.
    fn upper(&mut self, bottom: (f64, bool)) -> Result<Matcher, Invalid> {
        let second = match self.token()? {
            Token::ArrayEnd => return Ok(Matcher::Numeric(Range { bottom: Some(bottom), top: None })),
            Token::String(text) => lossy(&text),
            other => return Err(Invalid::NumericMember { found: token_text(&other) }),
        };
        let operator = match second.as_str() {
            "<" => "<",
            "<=" => "<=",
            _ => return Err(Invalid::NumericRange { found: second }),
        };
        let top = self.bound(operator)?;
        if bottom.0 >= top {
            return Err(Invalid::NumericEmpty);
        }
        self.terms(Matcher::Numeric(Range { bottom: Some(bottom), top: Some((top, operator == "<=")) }))
    }

    fn bound(&mut self, operator: &'static str) -> Result<f64, Invalid> {
        match self.token()? {
            Token::Number(text) => operand(text, operator),
            _ => Err(Invalid::NumericValue { operator }),
        }
    }

    /// Expects the end of the array and returns `matcher`.
    fn terms(&mut self, matcher: Matcher) -> Result<Matcher, Invalid> {
        match self.token()? {
            Token::ArrayEnd => Ok(matcher),
            _ => Err(Invalid::NumericTerms),
        }
    }

    fn anything_but(&mut self) -> Result<Matcher, Invalid> {
        let others = match self.token()? {
            Token::String(text) => vec![Matcher::String(text.into())],
            Token::Number(text) => vec![Matcher::Number(Number::read(text))],
            Token::ArrayStart => self.anything_but_list()?,
            Token::ObjectStart => {
                let Token::Key(name) = self.token()? else { return Err(Invalid::AnythingBut) };
                let others = self.anything_but_operator(&name)?;
                if self.token()? != Token::ObjectEnd {
                    return Err(Invalid::OneKey);
                }
                others
            }
            _ => return Err(Invalid::AnythingBut),
        };
        Ok(Matcher::AnythingBut(others))
    }

    fn anything_but_list(&mut self) -> Result<Vec<Matcher>, Invalid> {
        let (mut strings, mut numbers) = (Vec::new(), Vec::new());
        loop {
            match self.token()? {
                Token::String(text) => strings.push(Matcher::String(text.into())),
                Token::Number(text) => numbers.push(Matcher::Number(Number::read(text))),
                Token::ArrayEnd => break,
                _ => return Err(Invalid::AnythingButMember),
            }
            if !strings.is_empty() && !numbers.is_empty() {
                return Err(Invalid::AnythingButMixed);
            }
        }
        strings.append(&mut numbers);
        if strings.is_empty() { Err(Invalid::EmptyArray) } else { Ok(strings) }
    }

    fn anything_but_operator(&mut self, name: &[u8]) -> Result<Vec<Matcher>, Invalid> {
        let (build, wrong): (Build, _) = match name {
            b"prefix" => (|text| non_empty(text, Matcher::Prefix), Invalid::NotAString { operator: "prefix/suffix" }),
            b"suffix" => (|text| non_empty(text, Matcher::Suffix), Invalid::NotAString { operator: "prefix/suffix" }),
            b"equals-ignore-case" => (|text| Ok(Matcher::EqualsIgnoreCase(text)), Invalid::AnythingButFolded),
            b"wildcard" => {
                (|text| wildcard::read(&text).map(Matcher::Wildcard), Invalid::NotAString { operator: "wildcard" })
            }
            _ => return Err(Invalid::AnythingButOperator { name: lossy(name) }),
        };
        match self.token()? {
            Token::String(text) => Ok(vec![build(text.into())?]),
            Token::ObjectStart => Err(Invalid::AnythingBut),
            Token::ArrayStart => {
                let mut others = Vec::new();
                loop {
                    match self.token()? {
                        Token::String(text) => others.push(build(text.into())?),
                        Token::ArrayEnd if others.is_empty() => return Err(Invalid::EmptyArray),
                        Token::ArrayEnd => return Ok(others),
                        _ => return Err(wrong),
                    }
                }
            }
            _ => Err(wrong),
        }
    }
}

fn non_empty(text: Text, matcher: fn(Text) -> Matcher) -> Result<Matcher, Invalid> {
    if text.is_empty() { Err(Invalid::EmptyAffix) } else { Ok(matcher(text)) }
}

/// Builds the matcher for an exact string. An IP address matches in any notation.
fn exact(text: &[u8]) -> Matcher {
    match std::str::from_utf8(text).ok().and_then(Address::read) {
        Some(address) => Matcher::Address(address),
        None => Matcher::String(text.into()),
    }
}

fn operand(text: &str, operator: &'static str) -> Result<f64, Invalid> {
    let written =
        text.split(['e', 'E']).next().is_some_and(|digits| digits.contains(|digit| ('1'..='9').contains(&digit)));
    match text.parse::<f64>() {
        Ok(value) if value.is_finite() && (value != 0.0 || !written) => Ok(value),
        _ => Err(Invalid::NumericValue { operator }),
    }
}

fn token_text(token: &Token<'_>) -> String {
    match token {
        Token::Number(text) => (*text).to_owned(),
        Token::Boolean(value) => value.to_string(),
        Token::Null => "null".to_owned(),
        Token::ObjectStart => "{".to_owned(),
        Token::ArrayStart => "[".to_owned(),
        _ => "]".to_owned(),
    }
}

fn lossy(text: &[u8]) -> String {
    String::from_utf8_lossy(text).into_owned()
}
