//! Derives the lists of methods for the server and the client, so that `proto/` is the only list of operations.

use std::error::Error;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use protox::prost_reflect::{DescriptorPool, FieldDescriptor, MethodDescriptor};

/// The first words of the operations that change nothing, if they have no `request_id`.
const READ_VERBS: [&str; 11] =
    ["can", "describe", "explain", "filter", "get", "list", "lookup", "read", "search", "simulate", "try"];
/// Only its comment tells whether a `request_id` protects a change or just names the call. Other wordings count as no.
const PROTECTING_COMMENTS: [&str; 3] = ["Optional idempotency key", "Idempotency key", "Makes the call idempotent for"];

/// Writes the lists to `out`.
pub fn generate(out: &Path, descriptors: &[u8]) -> Result<(), Box<dyn Error>> {
    let (mut routes, mut requests, mut calls) = (String::new(), String::new(), String::new());
    for service in DescriptorPool::decode(descriptors)?.services() {
        routes.extend(service.methods().map(|method| route(&method)));
        write!(calls, "{}:", snake_case(service.name()))?;
        for method in service.methods().filter(|method| !method.is_client_streaming()) {
            write!(calls, " {}", snake_case(method.name()))?;
            if !method.is_server_streaming() {
                requests += &request_traits(&method);
            }
        }
        calls += ";\n";
    }
    // A server builds its routes from this macro.
    let with_methods = format!(
        "/// Calls the macro `$then` with a row `\"package.Service\" Method form Request, Response;` for every method.\n\
         #[macro_export]\n\
         macro_rules! with_methods {{ ($then:ident) => {{ $then! {{\n{routes}}} }}; }}\n"
    );
    fs::write(out.join("methods.rs"), with_methods)?;
    fs::write(out.join("unary_requests.rs"), requests)?;
    // For the test that calls every method.
    fs::write(out.join("every_call.rs"), format!("{{ calls! {{ session;\n{calls}}} }}\n"))?;
    Ok(())
}

/// Returns the Rust paths of a method's request and response, starting at `root`.
fn message_paths(method: &MethodDescriptor, root: &str) -> [String; 2] {
    [method.input(), method.output()].map(|message| message.full_name().replacen("bascule", root, 1).replace('.', "::"))
}

/// Returns a method's row in `with_methods!`.
fn route(method: &MethodDescriptor) -> String {
    let form = match (method.is_client_streaming(), method.is_server_streaming()) {
        (false, false) => "unary",
        (false, true) => "server_stream",
        (true, false) => "client_stream",
        (true, true) => "two_way_stream",
    };
    let [request, response] = message_paths(method, "$crate");
    format!("\"{}\" {} {form} {request}, {response};\n", method.parent_service().full_name(), method.name())
}

/// Implements the traits of `src/unary.rs` for the request of a method.
fn request_traits(method: &MethodDescriptor) -> String {
    let [request, response] = message_paths(method, "crate");
    let (service, name) = (method.parent_service().full_name(), method.name());
    let is_repeatable = repeat_condition(method);
    let mut code = format!(
        "impl UnaryRequest for {request} {{
            type Response = {response};
            const SERVICE: &'static str = \"{service}\";
            const OPERATION: &'static str = \"{name}\";
            const PATH: &'static str = \"/{service}/{name}\";
            fn is_repeatable(&self) -> bool {{ {is_repeatable} }}
        }}\n"
    );
    if ["request_id", "validate_only"].iter().all(|field| method.input().get_field_by_name(field).is_some()) {
        code += &format!(
            "impl WriteRequest for {request} {{
                fn request_id(&self) -> &str {{ &self.request_id }}
                fn validate_only(&self) -> bool {{ self.validate_only }}
            }}\n"
        );
    }
    code
}

/// Returns the expression that says whether a request of `method` is safe to repeat after an unknown outcome.
fn repeat_condition(method: &MethodDescriptor) -> &'static str {
    let (request, response, name) = (method.input(), method.output(), snake_case(method.name()));
    let Some(id) = request.get_field_by_name("request_id") else {
        let has_read_verb = name.split('_').next().is_some_and(|verb| READ_VERBS.contains(&verb));
        return if has_read_verb || request.get_field_by_name("allow_stale").is_some() { "true" } else { "false" };
    };
    // A repeat could succeed without the secret that the lost response had.
    let has_secret = response.fields().any(|it| it.name().split('_').any(|word| matches!(word, "secret" | "token")));
    if protects(&id) && !has_secret { "!self.request_id.is_empty()" } else { "false" }
}

fn protects(request_id: &FieldDescriptor) -> bool {
    let file = request_id.parent_file();
    let Some(source) = &file.file_descriptor_proto().source_code_info else { return false };
    let location = source.location.iter().find(|location| location.path.as_slice() == request_id.path());
    let comment = location.map_or("", |location| location.leading_comments().trim_start());
    PROTECTING_COMMENTS.iter().any(|start| comment.starts_with(*start))
}

/// Converts `PutRule` to `put_rule`.
fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}
