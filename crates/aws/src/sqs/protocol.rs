//! The differences between SQS's two wire formats. The query protocol names lists and maps in the singular.

use serde_json::{Map, Value, json};

use bascule_api::status::Refusal;

use crate::query::Params;
use crate::service::{Request, Response, respond};
use crate::xml;

const NAMESPACE: &str = "http://queue.amazonaws.com/doc/2012-11-05/";
const JSON_CONTENT_TYPE: &str = "application/x-amz-json-1.0";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Json,
    Query,
}

impl Protocol {
    /// Returns the protocol, operation and parameters of a request.
    pub(super) fn parse(request: &Request) -> Result<(Self, String, Params), Refusal> {
        if let Some(action) = request.target("AmazonSQS") {
            return Ok((Self::Json, action.to_owned(), Params::from_json(&request.body)?));
        }
        let mut params = Params::from_request(request)?;
        Ok((Self::Query, params.action()?, params))
    }

    /// Takes a list of strings by its JSON name.
    pub(super) fn texts(self, params: &mut Params, name: &str) -> Result<Vec<String>, Refusal> {
        params.texts(if self == Self::Json { name } else { singular(name) })
    }

    /// Takes a map by its JSON name.
    pub(super) fn map(self, params: &mut Params, name: &str) -> Result<Params, Refusal> {
        match (self, name) {
            (Self::Json, _) => params.structure(name),
            (Self::Query, "Tags" | "tags") => params.entries("Tag", "Key", "Value"),
            (Self::Query, _) => params.entries(singular(name), "Name", "Value"),
        }
    }

    pub(super) fn respond(self, action: &str, output: Value, request_id: &str) -> Response {
        match self {
            Self::Json if output.is_null() => respond(JSON_CONTENT_TYPE, "{}"),
            Self::Json => respond(JSON_CONTENT_TYPE, output.to_string()),
            Self::Query => {
                let result = query_form(action, output);
                respond(xml::CONTENT_TYPE, xml::flattened_response(NAMESPACE, action, &result, request_id))
            }
        }
    }
}

/// Removes the null and empty members of an object. SQS omits them, and programs test for `"Messages" in response`.
pub(super) fn omit_empty(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, value| match value {
            Value::Array(items) => !items.is_empty(),
            Value::Object(inner) => !inner.is_empty(),
            other => !other.is_null(),
        });
    }
    object
}

fn singular(name: &str) -> &str {
    name.strip_suffix('s').unwrap_or(name)
}

/// Renames the lists of an output, and turns its maps into lists of entries.
fn query_form(action: &str, output: Value) -> Value {
    let Value::Object(members) = output else { return output };
    let entries = |map: Map<String, Value>, key: &str| -> Value {
        map.into_iter().map(|(name, value)| json!({ key: name, "Value": value })).collect()
    };
    let renamed = members.into_iter().map(|(name, value)| match (name.as_str(), value) {
        ("Tags", Value::Object(map)) => ("Tag".to_owned(), entries(map, "Key")),
        (_, Value::Object(map)) => (singular(&name).to_owned(), entries(map, "Name")),
        ("Messages", Value::Array(items)) => {
            ("Message".to_owned(), items.into_iter().map(|item| query_form(action, item)).collect())
        }
        ("QueueUrls" | "queueUrls", urls) => ("QueueUrl".to_owned(), urls),
        ("Successful", results) => (format!("{action}ResultEntry"), results),
        ("Failed", errors) => ("BatchResultErrorEntry".to_owned(), errors),
        (_, value) => (name, value),
    });
    Value::Object(renamed.collect())
}
