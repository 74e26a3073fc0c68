//! Derives the JSON names of fields and enum values, applying the options in `proto/bascule/v1/json.proto`.

use std::collections::BTreeMap;
use std::sync::{LazyLock, OnceLock};

use prost_reflect::{
    DescriptorPool, DynamicMessage, EnumDescriptor, EnumValueDescriptor, ExtensionDescriptor, FieldDescriptor, Kind,
    MessageDescriptor,
};

use crate::limits::JSON_FLATTEN_MAX_DEPTH;
use crate::v1::AuditView;
use crate::v1::Effect;

/// The descriptors of the public API without their comments, which would only slow down decoding.
const DESCRIPTORS: &[u8] = tonic::include_file_descriptor_set!("without_comments");

/// The names derived from the descriptors, computed once.
static JSON_NAMES: LazyLock<JsonNames> = LazyLock::new(JsonNames::read);

/// Looks up an API message by its full name, such as `bascule.v1.PutRuleRequest`.
#[must_use]
pub fn message(name: &str) -> Option<MessageDescriptor> {
    JSON_NAMES.pool.get_message_by_name(name)
}

/// The members of a message.
pub(super) fn members(message: &MessageDescriptor) -> Option<&'static JsonMembers> {
    let derive = || {
        let mut members = JsonMembers::default();
        // The caller's descriptor may be from another pool, which lacks the options.
        let own = JSON_NAMES.pool.get_message_by_name(message.full_name());
        own.iter().for_each(|own| JSON_NAMES.options.fill(&mut members, own, &[]));
        members
    };
    Some(JSON_NAMES.messages.get(message.full_name())?.get_or_init(derive))
}

/// Returns the JSON name of a message's field, given its protobuf name.
#[must_use]
pub fn member_name<M: prost::Name>(field: &str) -> Option<&'static str> {
    let message = message(&M::full_name())?;
    members(&message)?.name_of(&message.get_field_by_name(field)?)
}

/// A member of a message's JSON form.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Member {
    /// Its JSON name.
    pub name: &'static str,
    /// The protobuf name of the message's field that holds it; for a group of fields, the first.
    pub field: &'static str,
    /// Whether it is a secret.
    pub is_secret: bool,
}

/// Lists the members of a message in their order.
#[must_use]
pub fn members_of(message: &MessageDescriptor) -> Vec<Member> {
    fn first_field(member: &JsonMember) -> Option<&JsonField> {
        match member {
            JsonMember::Field(place) => Some(place),
            JsonMember::Object(inner) => first_field(&inner.0.first()?.1),
        }
    }
    let all = members(message).into_iter().flat_map(|members| &members.0);
    all.filter_map(|(name, member)| {
        let place = first_field(member)?;
        Some(Member { name, field: place.path.first()?.name(), is_secret: place.is_secret })
    })
    .collect()
}

/// The values of an enum by number, without the unspecified one.
pub(super) fn values(of: &EnumDescriptor) -> &'static [(i32, String)] {
    JSON_NAMES.enums.get(of.full_name()).map(Vec::as_slice).unwrap_or_default()
}

/// Members of an object, in their order.
#[derive(Debug, Default)]
pub(super) struct JsonMembers(pub Vec<(String, JsonMember)>);

/// Where the value of a member is found.
#[derive(Debug)]
pub(super) enum JsonMember {
    /// In one field.
    Field(JsonField),
    /// In several fields, grouped into one object.
    Object(JsonMembers),
}

/// A field and its JSON options.
#[derive(Debug)]
pub(super) struct JsonField {
    /// The path to the field, through any flattened messages.
    pub path: Vec<FieldDescriptor>,
    /// Whether 0 means unset.
    pub omits_zero: bool,
    /// Whether the field is a secret.
    pub is_secret: bool,
    /// Whether a map is written as a list of objects with `Key` and `Value`.
    pub as_pairs: bool,
}

impl JsonMembers {
    /// The name of the member that holds the field.
    pub fn name_of(&self, field: &FieldDescriptor) -> Option<&str> {
        let holds = |member: &JsonMember| match member {
            JsonMember::Field(place) => place.path.contains(field),
            JsonMember::Object(inner) => inner.name_of(field).is_some(),
        };
        self.0.iter().find(|(_, member)| holds(member)).map(|(name, _)| name.as_str())
    }

    fn add(&mut self, name: &str, member: JsonMember) {
        let Some((outer, inner)) = name.split_once('.') else {
            return self.0.push((name.to_owned(), member));
        };
        let at = self.0.iter().position(|(known, _)| known == outer).unwrap_or_else(|| {
            self.0.push((outer.to_owned(), JsonMember::Object(Self::default())));
            self.0.len() - 1
        });
        if let Some((_, JsonMember::Object(members))) = self.0.get_mut(at) {
            members.add(inner, member);
        }
    }
}

struct JsonNames {
    pool: DescriptorPool,
    options: JsonOptions,
    /// Filled on first use, because a run of the CLI needs only a few of them.
    messages: BTreeMap<String, OnceLock<JsonMembers>>,
    enums: BTreeMap<String, Vec<(i32, String)>>,
}

impl JsonNames {
    /// The descriptors are compiled in and checked by a test, so decoding them cannot fail.
    fn read() -> Self {
        let pool = DescriptorPool::decode(DESCRIPTORS).unwrap_or_default();
        let options = JsonOptions::of(&pool);
        let values = |of: EnumDescriptor| {
            let prefix = screaming_snake(of.name());
            let named = of.values().filter(|value| value.number() != 0);
            let values = named.map(|value| (value.number(), options.value(&value, &prefix))).collect();
            (of.full_name().to_owned(), values)
        };
        Self {
            messages: pool.all_messages().map(|message| (message.full_name().to_owned(), OnceLock::new())).collect(),
            enums: pool.all_enums().map(values).collect(),
            options,
            pool,
        }
    }
}

/// Returns what audit records show of a field of a request.
#[must_use]
pub fn audit_view(field: &FieldDescriptor) -> AuditView {
    static OPTION: LazyLock<Option<ExtensionDescriptor>> =
        LazyLock::new(|| JSON_NAMES.pool.get_extension_by_name("bascule.v1.audit"));
    let number = OPTION.as_ref().and_then(|option| field.options().get_extension(option).as_enum_number());
    number.and_then(|number| AuditView::try_from(number).ok()).unwrap_or_default()
}

/// Returns what a field of a request can do to events.
#[must_use]
pub fn effect(field: &FieldDescriptor) -> Effect {
    static OPTION: LazyLock<Option<ExtensionDescriptor>> =
        LazyLock::new(|| JSON_NAMES.pool.get_extension_by_name("bascule.v1.effect"));
    let number = OPTION.as_ref().and_then(|option| field.options().get_extension(option).as_enum_number());
    number.and_then(|number| Effect::try_from(number).ok()).unwrap_or_default()
}

/// The options of `json.proto`.
struct JsonOptions {
    member: Option<ExtensionDescriptor>,
    flatten: Option<ExtensionDescriptor>,
    omit_zero: Option<ExtensionDescriptor>,
    secret: Option<ExtensionDescriptor>,
    pairs: Option<ExtensionDescriptor>,
    value: Option<ExtensionDescriptor>,
}

impl JsonOptions {
    fn of(pool: &DescriptorPool) -> Self {
        let option = |name: &str| pool.get_extension_by_name(&format!("bascule.v1.{name}"));
        Self {
            member: option("json_member"),
            flatten: option("json_flatten"),
            omit_zero: option("json_omit_zero"),
            secret: option("json_secret"),
            pairs: option("json_pairs"),
            value: option("json_value"),
        }
    }

    /// Adds a message's fields in declaration order. The descriptor's own iterator uses a different order.
    fn fill(&self, members: &mut JsonMembers, message: &MessageDescriptor, before: &[FieldDescriptor]) {
        let declared = message.descriptor_proto().field.iter();
        for field in declared.filter_map(|field| message.get_field_by_name(field.name())) {
            let path = [before, std::slice::from_ref(&field)].concat();
            let options = field.options();
            match field.kind() {
                Kind::Message(inner)
                    if path.len() < JSON_FLATTEN_MAX_DEPTH && is_set(&options, self.flatten.as_ref()) =>
                {
                    self.fill(members, &inner, &path);
                }
                _ => {
                    let name = text(&options, self.member.as_ref()).unwrap_or_else(|| pascal(field.name()));
                    let place = JsonField {
                        path,
                        omits_zero: is_set(&options, self.omit_zero.as_ref()),
                        is_secret: is_set(&options, self.secret.as_ref()) || is_secret(&field.kind()),
                        as_pairs: is_set(&options, self.pairs.as_ref()),
                    };
                    members.add(&name, JsonMember::Field(place));
                }
            }
        }
    }

    fn value(&self, value: &EnumValueDescriptor, prefix: &str) -> String {
        let name = value.name();
        let short = || name.strip_prefix(prefix).and_then(|rest| rest.strip_prefix('_')).unwrap_or(name).to_owned();
        text(&value.options(), self.value.as_ref()).unwrap_or_else(short)
    }
}

fn is_secret(kind: &Kind) -> bool {
    kind.as_message().is_some_and(|message| message.full_name() == "bascule.v1.Secret")
}

fn is_set(options: &DynamicMessage, option: Option<&ExtensionDescriptor>) -> bool {
    option.is_some_and(|option| options.get_extension(option).as_bool() == Some(true))
}

fn text(options: &DynamicMessage, option: Option<&ExtensionDescriptor>) -> Option<String> {
    let option = option.filter(|option| options.has_extension(option))?;
    options.get_extension(option).as_str().map(str::to_owned)
}

/// Converts `event_bus_name` to `EventBusName`.
fn pascal(name: &str) -> String {
    let mut out = String::with_capacity(name.len());
    for word in name.split('_') {
        let mut letters = word.chars();
        out.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        out.push_str(letters.as_str());
    }
    out
}

/// Converts `RuleState` to `RULE_STATE`, the prefix of the enum's values.
fn screaming_snake(name: &str) -> String {
    let mut out = String::with_capacity(name.len() + 4);
    for c in name.chars() {
        if c.is_ascii_uppercase() && !out.is_empty() {
            out.push('_');
        }
        out.push(c.to_ascii_uppercase());
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_names_follow_one_naming_rule() {
        for (field, member) in [("event_bus_name", "EventBusName"), ("arn", "Arn"), ("path_2", "Path2"), ("a__b", "AB")]
        {
            assert_eq!(pascal(field), member);
        }
        assert_eq!(screaming_snake("RuleState"), "RULE_STATE");
    }

    #[test]
    fn member_names_are_unique_in_each_message() {
        fn check(message: &str, members: &JsonMembers) {
            for (at, (name, member)) in members.0.iter().enumerate() {
                let place = format!("{message}.{name}");
                assert!(name.starts_with(|c: char| c.is_ascii_uppercase()), "{place} is not in PascalCase");
                assert!(members.0[at + 1..].iter().all(|(other, _)| other != name), "{place} is there twice");
                match member {
                    JsonMember::Object(inner) => check(message, inner),
                    // Flattening must never reach the depth limit.
                    JsonMember::Field(place) => {
                        assert!(place.path.len() < JSON_FLATTEN_MAX_DEPTH, "{message}.{name} is too deep")
                    }
                }
            }
        }
        assert!(JSON_NAMES.messages.len() > 200, "{} messages", JSON_NAMES.messages.len());
        let ours = JSON_NAMES.pool.all_messages().filter(|message| message.full_name().starts_with("bascule."));
        ours.for_each(|message| check(message.full_name(), members(&message).unwrap()));
    }

    #[test]
    fn every_field_has_a_json_form() {
        for message in JSON_NAMES.pool.all_messages().filter(|message| message.full_name().starts_with("bascule.")) {
            for field in message.fields() {
                let strange = matches!(field.kind(), Kind::Float);
                let keys = field.is_map() && message_of(&field).map_entry_key_field().kind() != Kind::String;
                let flat = is_set(&field.options(), JSON_NAMES.options.flatten.as_ref());
                let flattened = flat && (field.is_list() || !matches!(field.kind(), Kind::Message(_)));
                assert!(!strange && !keys && !flattened, "{}", field.full_name());
            }
        }
    }

    fn message_of(field: &FieldDescriptor) -> MessageDescriptor {
        field.kind().as_message().unwrap().clone()
    }
}
