//! Derives the client's side of each operation from its definition, so that `proto/` is the only list of operations.

use std::error::Error;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use protox::prost_reflect::{DescriptorPool, MethodDescriptor};

/// The text that begins each method of a generated stub.
const METHOD_START: &str = "pub async fn ";
/// The first and the last text of the body that tonic generates for a unary method.
const UNARY_BODY: (&str, &str) = ("self.inner", "self.inner.unary(req, path, codec).await");
/// The body that replaces it.
const SHARED_BODY: &str = "crate::unary::typed(\
    crate::unary::send(&mut self.inner, request.into_request().map(crate::unary::AnyRequest::new)).await)";
/// Keeps tonic's body, which allocates less: producers call it more often than all other methods together.
const PUT_EVENTS: &str = "put_events(";

/// Completes the code that tonic has generated in `out` for the packages in the folders `packages`.
pub fn generate(out: &Path, packages: &[&str], descriptors: &[u8]) -> Result<(), Box<dyn Error>> {
    for package in packages {
        let path = out.join(package.replace('/', ".") + ".rs");
        let code = share_unary_bodies(&fs::read_to_string(&path)?);
        if !code.contains(SHARED_BODY) {
            return Err(format!("tonic's code for {package} has changed: update UNARY_BODY in build/client.rs").into());
        }
        fs::write(path, code)?;
    }
    let (mut requests, mut calls) = (String::new(), String::new());
    for service in DescriptorPool::decode(descriptors)?.services() {
        write!(calls, "{}:", snake_case(service.name()))?;
        for method in service.methods().filter(|method| !method.is_client_streaming()) {
            write!(calls, " {}", snake_case(method.name()))?;
            if !method.is_server_streaming() {
                requests += &request_traits(&method);
            }
        }
        calls += ";\n";
    }
    fs::write(out.join("unary_requests.rs"), requests)?;
    // For the test that calls every method.
    fs::write(out.join("every_call.rs"), format!("{{ calls! {{ session;\n{calls}}} }}\n"))?;
    Ok(())
}

/// Makes the unary methods of the stubs call `unary::send`. tonic's own body would compile its whole client again for
/// each method, in each program that uses the method.
fn share_unary_bodies(code: &str) -> String {
    let share = |method: &str| {
        let (before, after) = method.split_once(UNARY_BODY.1).filter(|_| !method.starts_with(PUT_EVENTS))?;
        let (signature, _) = before.split_once(UNARY_BODY.0)?;
        Some([signature, SHARED_BODY, after].concat())
    };
    let methods = code.split(METHOD_START).map(|method| share(method).unwrap_or_else(|| method.to_owned()));
    methods.collect::<Vec<_>>().join(METHOD_START)
}

/// Implements the traits of `src/unary.rs` for the request of a method.
fn request_traits(method: &MethodDescriptor) -> String {
    let rust_path = |name: &str| name.replacen("bascule", "crate", 1).replace('.', "::");
    let (request, response) = (rust_path(method.input().full_name()), rust_path(method.output().full_name()));
    let (service, name) = (method.parent_service().full_name(), method.name());
    let mut code = format!(
        "impl UnaryRequest for {request} {{
            type Response = {response};
            const SERVICE: &'static str = \"{service}\";
            const OPERATION: &'static str = \"{name}\";
            const PATH: &'static str = \"/{service}/{name}\";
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
