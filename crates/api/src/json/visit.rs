//! Serde visitors for objects, lists and maps.

use std::collections::HashMap;
use std::fmt;

use prost_reflect::{DynamicMessage, Kind, MapKey, Value as Field};
use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};

use super::ReadText;
use super::decode::{JsonPathSegment, MessageDecoder};
use super::names::{JsonMember, JsonMembers};
use crate::limits::JSON_SUGGESTION_MAX_EDITS;

/// Reads an object into the fields of a message.
pub(super) struct ObjectSeed<'r, 't, T> {
    pub reader: &'r mut MessageDecoder<'t, T>,
    pub members: &'static JsonMembers,
    pub into: &'r mut DynamicMessage,
}

impl<'de, T: ReadText> Visitor<'de> for ObjectSeed<'_, '_, T> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let mut seen = vec![false; self.members.0.len()];
        while let Some(name) = map.next_key::<String>()? {
            let Some(at) = self.members.0.iter().position(|(known, _)| *known == name) else {
                let problem = unknown(&name, self.members);
                // The path ends with the unknown member.
                return self.reader.descend(JsonPathSegment::Member(name.into()), |_| Err(A::Error::custom(problem)));
            };
            let (name, member) = &self.members.0[at];
            let twice = std::mem::replace(&mut seen[at], true);
            self.reader.descend(JsonPathSegment::Member(name.as_str().into()), |reader| match twice {
                true => Err(A::Error::custom("duplicate field")),
                false => map.next_value_seed(MemberSeed { reader, members: self.members, member, into: self.into }),
            })?;
        }
        Ok(())
    }
}

fn unknown(name: &str, members: &JsonMembers) -> String {
    let known = || members.0.iter().map(|(known, _)| known.as_str());
    let near = known().map(|known| (strsim::damerau_levenshtein(&known.to_lowercase(), &name.to_lowercase()), known));
    match near.min().filter(|(edits, known)| *edits <= JSON_SUGGESTION_MAX_EDITS.min(known.len() / 2)) {
        Some((_, nearest)) => format!("unknown field, did you mean `{nearest}`?"),
        None => format!("unknown field, expected one of {}", known().collect::<Vec<_>>().join(", ")),
    }
}

/// Reads the value of one member, treating `null` as absent.
struct MemberSeed<'r, 't, T> {
    pub reader: &'r mut MessageDecoder<'t, T>,
    pub members: &'static JsonMembers,
    member: &'static JsonMember,
    pub into: &'r mut DynamicMessage,
}

impl<'de, T: ReadText> DeserializeSeed<'de> for MemberSeed<'_, '_, T> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        from.deserialize_option(self)
    }
}

impl<'de, T: ReadText> Visitor<'de> for MemberSeed<'_, '_, T> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_none<E: serde::de::Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E: serde::de::Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        let Self { reader, members, member, into } = self;
        match member {
            JsonMember::Field(place) => reader.field(members, place, &place.path, into, from),
            JsonMember::Object(members) => from.deserialize_map(ObjectSeed { reader, members, into }),
        }
    }
}

/// Reads the items of a repeated field.
pub(super) struct ListSeed<'r, 't, T> {
    pub reader: &'r mut MessageDecoder<'t, T>,
    pub kind: &'r Kind,
}

impl<'de, T: ReadText> Visitor<'de> for ListSeed<'_, '_, T> {
    type Value = Field;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Field, A::Error> {
        let Self { reader, kind } = self;
        let mut values = Vec::new();
        loop {
            let next = |reader: &mut MessageDecoder<'_, T>| seq.next_element_seed(SingleSeed { reader, kind });
            match reader.descend(JsonPathSegment::Item(values.len()), next)? {
                Some(value) => values.push(value),
                None => return Ok(Field::List(values)),
            }
        }
    }
}

/// Reads the entries of a map.
pub(super) struct MapSeed<'r, 't, T> {
    pub reader: &'r mut MessageDecoder<'t, T>,
    pub kind: &'r Kind,
}

impl<'de, T: ReadText> Visitor<'de> for MapSeed<'_, '_, T> {
    type Value = Field;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Field, A::Error> {
        let Self { reader, kind } = self;
        let mut values = HashMap::new();
        while let Some(name) = map.next_key::<String>()? {
            let value = reader.descend(JsonPathSegment::Member(name.clone().into()), |reader| {
                match values.contains_key(&MapKey::String(name.clone())) {
                    true => Err(A::Error::custom("duplicate key")),
                    false => map.next_value_seed(SingleSeed { reader, kind }),
                }
            })?;
            values.insert(MapKey::String(name), value);
        }
        Ok(Field::Map(values))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Field, A::Error> {
        let mut values = HashMap::new();
        loop {
            let at = values.len();
            let next = self.reader.descend(JsonPathSegment::Item(at), |_| match seq.next_element::<Pair>()? {
                Some(pair) if values.contains_key(&MapKey::String(pair.key.clone())) => {
                    Err(A::Error::custom(format_args!("duplicate key `{}`", pair.key)))
                }
                pair => Ok(pair),
            })?;
            match next {
                Some(pair) => values.insert(MapKey::String(pair.key), Field::String(pair.value)),
                None => return Ok(Field::Map(values)),
            };
        }
    }
}

/// An entry of a map that is written as a list.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct Pair {
    key: String,
    value: String,
}

/// Reads one item of a list or a map.
struct SingleSeed<'r, 't, T> {
    pub reader: &'r mut MessageDecoder<'t, T>,
    pub kind: &'r Kind,
}

impl<'de, T: ReadText> DeserializeSeed<'de> for SingleSeed<'_, '_, T> {
    type Value = Field;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Field, D::Error> {
        self.reader.single(self.kind, from)
    }
}
