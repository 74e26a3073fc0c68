//! Compares the tokenizer with serde_json.

use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::{Reader, Token};

/// A string, lone surrogates as three bytes each.
struct Bytes(Vec<u8>);

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Bare;
        impl Visitor<'_> for Bare {
            type Value = Bytes;

            fn expecting(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                out.write_str("a string")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Bytes, E> {
                Ok(Bytes(bytes.to_vec()))
            }
        }
        from.deserialize_bytes(Bare)
    }
}

/// The fields of an object, repeated ones too.
struct Fields<'t>(Vec<(Bytes, &'t RawValue)>);

impl<'de> Deserialize<'de> for Fields<'de> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct All;
        impl<'de> Visitor<'de> for All {
            type Value = Fields<'de>;

            fn expecting(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                out.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Fields<'de>, A::Error> {
                let mut fields = Vec::new();
                while let Some(field) = map.next_entry()? {
                    fields.push(field);
                }
                Ok(Fields(fields))
            }
        }
        from.deserialize_map(All)
    }
}

fn read<'t>(value: &'t RawValue, out: &mut Vec<Token<'t>>) -> serde_json::Result<()> {
    let text = value.get();
    match text.as_bytes()[0] {
        b'{' => {
            out.push(Token::ObjectStart);
            for (Bytes(key), value) in serde_json::from_str::<Fields<'t>>(text)?.0 {
                out.push(Token::Key(key));
                read(value, out)?;
            }
            out.push(Token::ObjectEnd);
        }
        b'[' => {
            out.push(Token::ArrayStart);
            serde_json::from_str::<Vec<&'t RawValue>>(text)?.into_iter().try_for_each(|value| read(value, out))?;
            out.push(Token::ArrayEnd);
        }
        b'"' => out.push(Token::String(serde_json::from_str::<Bytes>(text)?.0)),
        b't' | b'f' => out.push(Token::Boolean(text == "true")),
        b'n' => out.push(Token::Null),
        _ => out.push(Token::Number(text)),
    }
    Ok(())
}

/// Asserts that both parsers read the same object from the start of `text`, or both reject it.
pub fn agree(text: &str) {
    if !text.starts_with('{') {
        return;
    }
    let mut reader = Reader::new(text);
    let ours: Result<Vec<Token<'_>>, _> = std::iter::from_fn(|| reader.next().transpose()).collect();
    let mut theirs = Vec::new();
    let read =
        <&RawValue>::deserialize(&mut serde_json::Deserializer::from_str(text)).and_then(|it| read(it, &mut theirs));
    match (ours, read) {
        (Ok(ours), Ok(())) => assert_eq!(ours, theirs, "{text}"),
        (Err(_), Err(_)) => {}
        (ours, theirs) => panic!("{text}: {ours:?}, serde_json says {theirs:?}"),
    }
}
