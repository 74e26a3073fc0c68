//! Checks a schema, and resolves its references into a graph of numbered subschemas.

use std::collections::{BTreeMap, HashMap};
use std::ptr;
use std::sync::Arc;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use referencing::{Registry, Resolved, Resolver, Retrieve, Uri, Vocabulary};
use serde_json::{Map, Value, json};

use super::keywords::{self, Role};
use super::{Draft, Root};
use crate::SchemaError;
use crate::error::{PLACE_LIMIT_BYTES, shortened};
use crate::limits::{
    DYNAMIC_ANCHORS_LIMIT_COUNT, EXPANDED_LIMIT_BYTES, IDENTIFIER_LIMIT_BYTES, LISTED_CONTAINERS_LIMIT_COUNT,
    SUBSCHEMAS_LIMIT_COUNT,
};

/// The address of a schema that has no identifier.
const BASE: &str = "json-schema:///";
pub(super) const IGNORED_LIMIT_KEYWORDS: usize = 10;

pub(super) struct Graph {
    pub draft: Draft,
    /// The root is the first.
    pub subschemas: Vec<Subschema>,
    /// The first few keywords that check nothing although they seem to.
    pub ignored: Vec<SchemaError>,
}

pub(super) struct Subschema {
    /// Where its author wrote it.
    pub pointer: String,
    /// The keywords that decide validity, with a placeholder for each child. A reference is one more entry of `allOf`.
    pub body: Value,
    pub annotations: Map<String, Value>,
    pub children: Vec<Child>,
}

pub(super) struct Child {
    pub keyword: String,
    /// Its name or position, if the keyword has several subschemas.
    pub key: Option<String>,
    pub descends: bool,
    pub is_reference: bool,
    pub index: usize,
}

impl Subschema {
    /// The body, with what `write` returns in place of each child.
    pub fn filled<E>(&self, mut write: impl FnMut(&Child) -> Result<Value, E>) -> Result<Value, E> {
        let mut body = self.body.clone();
        for child in &self.children {
            let slot = match (&mut body[&child.keyword], &child.key) {
                (Value::Array(elements), Some(key)) => key.parse().ok().and_then(|at: usize| elements.get_mut(at)),
                (members, Some(key)) => members.get_mut(key),
                (only, None) => Some(only),
            };
            if let Some(slot) = slot {
                *slot = write(child)?;
            }
        }
        Ok(body)
    }

    /// The target, if this is nothing but a reference.
    pub fn alias(&self) -> Option<&Child> {
        let [child] = &self.children[..] else { return None };
        (child.is_reference && self.body.as_object().is_some_and(|body| body.len() == 1)).then_some(child)
    }
}

impl Graph {
    pub fn read(document: &Value, root: &Root, remotes: impl Retrieve + 'static) -> Result<Self, SchemaError> {
        let draft = root.written_in();
        let mut pointers = HashMap::new();
        note_pointers(document, "#", 0, &mut pointers)?;
        check_draft(draft.detect(document), root, "#/$schema")?;
        let refuse = |error| unresolved("#", &error);
        let resource = draft.create_resource_ref(document);
        let registry = Registry::new().retriever(remotes).draft(draft).add(BASE, resource).map_err(refuse)?;
        let registry = registry.prepare().map_err(refuse)?;
        let resolver = registry.resolver(referencing::uri::from_str(BASE).map_err(refuse)?);
        let segments = root.pointer.split('/').skip(1);
        let path: String = segments.map(|name| format!("/{}", utf8_percent_encode(name, NON_ALPHANUMERIC))).collect();
        let start =
            resolver.in_subresource(resource).and_then(|own| own.lookup(&format!("#{path}"))).map_err(refuse)?;
        let asserts = draft != referencing::Draft::Draft202012
            || registry.find_vocabularies(draft, document).contains(&Vocabulary::Validation);
        let (found, indexes, ignored) = Default::default();
        let mut reader = Reader { registry: &registry, root, asserts, pointers, found, indexes, ignored };
        reader.add(start.contents(), start.resolver(), &Scope::new(), &root.pointer)?;
        let (mut subschemas, mut bytes) = (Vec::new(), 0);
        while let Some(found) = reader.found.get(subschemas.len()).cloned() {
            let subschema = reader.read(&found)?;
            // A subschema is read once for each dynamic scope, so the result can be larger than the text.
            bytes +=
                json!([subschema.body, subschema.annotations, found.value.get("$ref"), found.value.get("$dynamicRef")])
                    .to_string()
                    .len() as u64;
            if bytes > EXPANDED_LIMIT_BYTES {
                return Err(too_large(&found.pointer));
            }
            subschemas.push(subschema);
        }
        Ok(Self { draft: root.draft, subschemas, ignored: reader.ignored })
    }

    /// Follows subschemas that are nothing but a reference. A cycle of them ends anywhere; `units` refuses it.
    pub fn without_aliases(&self, index: usize) -> usize {
        let chain = std::iter::successors(Some(index), |at| self.subschemas[*at].alias().map(|child| child.index));
        chain.take(crate::limits::COMBINATION_LIMIT_LEVELS as usize).last().unwrap_or(index)
    }
}

/// For each dynamic anchor, the outermost resource that has it.
type Scope<'a> = BTreeMap<&'a str, Arc<Uri<String>>>;

/// A subschema that has its number.
#[derive(Clone)]
struct Found<'a> {
    value: &'a Value,
    base: Arc<Uri<String>>,
    scope: Scope<'a>,
    pointer: String,
}

struct Reader<'a> {
    registry: &'a Registry<'a>,
    root: &'a Root,
    /// False if the meta-schema leaves out the validation vocabulary.
    asserts: bool,
    pointers: HashMap<*const Value, String>,
    found: Vec<Found<'a>>,
    indexes: HashMap<(*const Value, Scope<'a>), usize>,
    ignored: Vec<SchemaError>,
}

impl<'a> Reader<'a> {
    /// Returns the number of a subschema. `near` stands in for its pointer if it is part of a meta-schema.
    fn add(
        &mut self,
        value: &'a Value,
        at: &Resolver<'a>,
        outer: &Scope<'a>,
        near: &str,
    ) -> Result<usize, SchemaError> {
        let (base, mut scope) = (at.base_uri(), outer.clone());
        at.for_each_dynamic_anchor(&base, |name| {
            scope.entry(name).or_insert_with(|| Arc::clone(&base));
        });
        if scope.len() > DYNAMIC_ANCHORS_LIMIT_COUNT {
            let cause =
                format!("{} dynamic anchors are in scope; the limit is {DYNAMIC_ANCHORS_LIMIT_COUNT}", scope.len());
            return Err(SchemaError::new(near, cause));
        }
        let index = *self.indexes.entry((ptr::from_ref(value), scope.clone())).or_insert(self.found.len());
        if index == SUBSCHEMAS_LIMIT_COUNT {
            return Err(SchemaError::new(
                near,
                format!("the schema has more than {SUBSCHEMAS_LIMIT_COUNT} subschemas"),
            ));
        }
        if index == self.found.len() {
            let pointer = self.pointers.get(&ptr::from_ref(value)).map_or(near, String::as_str).to_owned();
            self.found.push(Found { value, base, scope, pointer });
        }
        Ok(index)
    }

    fn read(&mut self, found: &Found<'a>) -> Result<Subschema, SchemaError> {
        let (draft, pointer) = (self.root.draft, found.pointer.clone());
        let mut subschema = Subschema { pointer, body: json!({}), annotations: Map::new(), children: Vec::new() };
        let written = match found.value {
            Value::Object(written) => written,
            // Draft 4 has booleans for two keywords, which `check` allows only there.
            Value::Bool(_) if draft == Draft::Draft2020 || self.found.len() > 1 => {
                return Ok(Subschema { body: found.value.clone(), ..subschema });
            }
            _ => return Err(SchemaError::new(&found.pointer, "a schema must be an object")),
        };
        self.check_dialect(found)?;
        let resolver = self.registry.resolver((*found.base).clone());
        let (written_in, translated_from) = (self.root.written_in(), self.root.translated_from);
        let is_old = written_in != referencing::Draft::Draft202012;
        let ignores_siblings = is_old && written.contains_key("$ref");
        for (keyword, value) in written {
            let name =
                translated_from.map_or(Some(keyword.as_str()), |from| keywords::translated(from, keyword, written));
            self.note_if_ignored(found, keyword, name.and_then(|name| keywords::role(draft, name)), ignores_siblings);
            let Some(keyword) = name else { continue };
            match keywords::role(draft, keyword) {
                Some(Role::Annotation) if keyword == "default" || value.is_string() => {
                    subschema.annotations.insert(keyword.to_owned(), value.clone());
                }
                _ if ignores_siblings => {}
                // Draft 4 forbids an empty list, but generators write it and its meaning is clear.
                _ if keyword == "required" && value.as_array().is_some_and(Vec::is_empty) => {}
                Some(Role::Assertion) if self.asserts => subschema.body[keyword] = value.clone(),
                Some(role @ (Role::Combines | Role::Descends)) => {
                    let mut child = |key: Option<String>, value: &'a Value| {
                        if !value.is_object() && !value.is_boolean() {
                            return Ok(value.clone());
                        }
                        let inner = resolver.in_subresource(written_in.create_resource_ref(value));
                        let inner = inner.map_err(|error| unresolved(&found.pointer, &error))?;
                        let index = self.add(value, &inner, &found.scope, &found.pointer)?;
                        let (keyword, descends) = (keyword.to_owned(), role == Role::Descends);
                        subschema.children.push(Child { keyword, key, descends, is_reference: false, index });
                        Ok(if value.is_object() { json!({}) } else { value.clone() })
                    };
                    subschema.body[keyword] = with_placeholders(keyword, value, &mut child)?;
                }
                _ => {}
            }
        }
        if translated_from.is_some() {
            keywords::split_dependencies(&mut subschema.body);
        }
        check(draft, &subschema)?;
        if self.root.has_nullable && written.get("nullable") == Some(&Value::Bool(true)) {
            allow_null(&mut subschema.body);
        }
        let references: &[&str] = if is_old { &["$ref"] } else { &["$ref", "$dynamicRef"] };
        for keyword in references.iter().filter(|keyword| written.contains_key(**keyword)) {
            let index = self.follow(found, &resolver, keyword)?;
            let mut all = subschema.body["allOf"].as_array().cloned().unwrap_or_default();
            let (keyword, key) = ("allOf".to_owned(), Some(all.len().to_string()));
            subschema.children.push(Child { keyword, key, descends: false, is_reference: true, index });
            all.push(json!({}));
            subschema.body["allOf"] = all.into();
        }
        Ok(subschema)
    }

    fn note_if_ignored(&mut self, found: &Found<'a>, keyword: &str, role: Option<Role>, ignores_siblings: bool) {
        let why = match role {
            _ if self.ignored.len() == IGNORED_LIMIT_KEYWORDS || (keyword == "nullable" && self.root.has_nullable) => {
                None
            }
            None => keywords::why_ignored(keyword),
            Some(Role::Annotation) => None,
            Some(_) => ignores_siblings.then(|| "it stands beside a `$ref`. Put both into an `allOf`".to_owned()),
        };
        let place = || format!("{}/{}", found.pointer, escaped(keyword));
        self.ignored.extend(why.map(|why| SchemaError::new(&place(), why)).filter(|it| !self.ignored.contains(it)));
    }

    fn check_dialect(&self, found: &Found<'a>) -> Result<(), SchemaError> {
        let Some(uri) = found.value["$schema"].as_str() else { return Ok(()) };
        let (named, place) = (referencing::Draft::from_schema_uri(uri), format!("{}/$schema", found.pointer));
        if named == referencing::Draft::Unknown && !self.registry.contains_resource(uri) {
            return Err(SchemaError::new(&place, format!("is not a known draft: use \"{}\"", self.root.draft.uri())));
        }
        check_draft(named, self.root, &place)
    }

    /// Returns the number of the subschema that `$ref` or `$dynamicRef` leads to.
    fn follow(&mut self, from: &Found<'a>, resolver: &Resolver<'a>, keyword: &str) -> Result<usize, SchemaError> {
        let place = format!("{}/{keyword}", from.pointer);
        let reference = from.value[keyword].as_str().ok_or_else(|| SchemaError::new(&place, "must be a string"))?;
        let lookup = |reference: &str| -> Result<Resolved<'a>, SchemaError> {
            resolver.lookup(reference).map_err(|error| unresolved(&place, &error))
        };
        let mut target = lookup(reference)?;
        if keyword == "$dynamicRef"
            && let Some((_, name)) = reference.rsplit_once('#')
            && target.contents()["$dynamicAnchor"] == name
            && let Some(outermost) = from.scope.get(name)
        {
            target = lookup(&format!("{outermost}#{name}"))?;
        }
        let (value, at, draft) = target.into_inner();
        check_draft(draft, self.root, &place)?;
        if !value.is_object() && (!value.is_boolean() || self.root.draft == Draft::Draft4) {
            return Err(SchemaError::new(&place, "refers to a value that is not a schema"));
        }
        self.add(value, &at, &from.scope, &from.pointer)
    }
}

/// Copies a keyword's value, with what `child` returns wherever a subschema belongs.
fn with_placeholders<'a>(
    keyword: &str,
    value: &'a Value,
    child: &mut dyn FnMut(Option<String>, &'a Value) -> Result<Value, SchemaError>,
) -> Result<Value, SchemaError> {
    match value {
        Value::Array(all) => all.iter().enumerate().map(|(at, one)| child(Some(at.to_string()), one)).collect(),
        Value::Object(all) if keywords::has_names(keyword) => {
            all.iter().map(|(name, one)| Ok((name.clone(), child(Some(name.clone()), one)?))).collect()
        }
        _ => child(None, value),
    }
}

/// Checks one subschema, without its children, against the meta-schema.
fn check(draft: Draft, subschema: &Subschema) -> Result<(), SchemaError> {
    if has_many_containers(&subschema.body) {
        let cause =
            format!("an `enum` or another list has more than {LISTED_CONTAINERS_LIMIT_COUNT} arrays or objects");
        return Err(SchemaError::new(&subschema.pointer, cause));
    }
    let mut body = subschema.body.clone();
    // `regex` checks patterns, after their length.
    if body["pattern"].is_string() {
        body["pattern"] = "".into();
    }
    let checked = match draft {
        Draft::Draft4 => jsonschema::draft4::meta::validate(&body),
        Draft::Draft2020 => jsonschema::draft202012::meta::validate(&body),
    };
    checked.map_err(|error| {
        let cause = match error.instance_path().as_str() {
            "/type" => format!("{} is not a type: use {TYPES}, or a list of distinct ones", error.instance()),
            _ => format!("is not valid JSON Schema: {error}"),
        };
        SchemaError::new(&format!("{}{}", subschema.pointer, error.instance_path()), cause)
    })
}

/// The meta-schema wants distinct entries in some lists, and the library may compare each pair of such entries.
fn has_many_containers(value: &Value) -> bool {
    let is_container = |entry: &&Value| entry.is_array() || entry.as_object().is_some_and(|it| !it.is_empty());
    match value {
        Value::Array(entries) => entries.iter().filter(is_container).count() > LISTED_CONTAINERS_LIMIT_COUNT,
        Value::Object(members) => members.values().any(has_many_containers),
        _ => false,
    }
}

const TYPES: &str = "object, array, string, number, integer, boolean or null";

fn allow_null(body: &mut Value) {
    if let Some(name) = body["type"].as_str().filter(|name| *name != "null") {
        body["type"] = json!([name, "null"]);
    }
}

/// Refuses another draft, whose keywords would silently go unchecked.
fn check_draft(found: referencing::Draft, root: &Root, place: &str) -> Result<(), SchemaError> {
    if found == root.written_in() || found == referencing::Draft::Unknown {
        return Ok(());
    }
    let cause = match root.translated_from {
        Some(_) => "names another draft than the top of the schema: use one draft throughout".to_owned(),
        None => format!(
            "names another draft than the schema's type, which needs \"{}\": change the type or `$schema`. Drafts 4, 6, 7 \
             and 2020-12 are supported",
            root.draft.uri()
        ),
    };
    Err(SchemaError::new(place, cause))
}

/// Records the pointer of each possible subschema. Also limits identifiers, which resolving copies many times.
fn note_pointers(
    value: &Value,
    pointer: &str,
    identifier_bytes: usize,
    pointers: &mut HashMap<*const Value, String>,
) -> Result<(), SchemaError> {
    let length = |keyword: &str| value[keyword].as_str().map_or(0, str::len);
    let identifier_bytes = identifier_bytes + length("id") + length("$id");
    if identifier_bytes.max(length("$dynamicAnchor")) > IDENTIFIER_LIMIT_BYTES {
        let cause =
            format!("an anchor, or the identifiers around this place, have more than {IDENTIFIER_LIMIT_BYTES} bytes");
        return Err(SchemaError::new(pointer, cause));
    }
    let mut inner = |key: &str, inner| {
        note_pointers(inner, &shortened(&format!("{pointer}/{key}"), PLACE_LIMIT_BYTES), identifier_bytes, pointers)
    };
    match value {
        Value::Array(all) => return all.iter().enumerate().try_for_each(|(at, one)| inner(&at.to_string(), one)),
        Value::Object(all) => all.iter().try_for_each(|(name, one)| inner(&escaped(name), one))?,
        Value::Bool(_) => {}
        _ => return Ok(()),
    }
    pointers.insert(ptr::from_ref(value), pointer.to_owned());
    Ok(())
}

/// A name as a segment of a JSON pointer.
pub(super) fn escaped(name: &str) -> String {
    name.replace('~', "~0").replace('/', "~1")
}

fn unresolved(place: &str, error: &referencing::Error) -> SchemaError {
    let cause = match error {
        referencing::Error::Unretrievable { uri, .. }
        | referencing::Error::UnknownSpecification { specification: uri } => {
            let uri = uri.strip_prefix(BASE).unwrap_or(uri);
            format!("refers to `{uri}`, but other documents are never loaded: copy what it needs into this schema")
        }
        other => format!("cannot resolve a reference: {other}"),
    };
    SchemaError::new(place, cause)
}

pub(super) fn too_large(place: &str) -> SchemaError {
    let cause = format!(
        "with its references expanded, the schema has more than {EXPANDED_LIMIT_BYTES} bytes: combine fewer subschemas \
         with `$ref`, `allOf`, `anyOf`, `oneOf` and `unevaluatedProperties`"
    );
    SchemaError::new(place, cause)
}
