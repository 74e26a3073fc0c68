//! Describes HTTP requests and their errors for the audit log.

use bascule_api::reasons::Reason;
use bascule_ingress::audit::CallAudit;

use crate::errors::AwsError;
use crate::service::{Request, Response};

/// Notes the service, operation and access key that the request names, before any of them is verified.
pub(crate) fn describe(audit: &CallAudit, request: &Request, addressed: Option<&str>) {
    let credential = request.header("authorization").and_then(|header| header.split_once("Credential="));
    let mut scope = credential.map_or("", |(_, rest)| rest).split('/');
    let (key_id, signed_for) = (scope.next().unwrap_or_default(), scope.nth(2));
    let name = match request.header("x-amz-target") {
        _ if request.is_cloudevents() => "PutEvents".into(),
        _ if request.is_rest() => {
            let services = [crate::schemas::route, crate::scheduler::route, crate::pipes::route];
            let route = services.into_iter().find_map(|route| route(request));
            route.map_or("", |route| route.operation).into()
        }
        Some(target) => target.rsplit('.').next().unwrap_or_default().into(),
        None => request.form_action().unwrap_or_default(),
    };
    let service = if name == "AssumeRoleWithWebIdentity" { Some("sts") } else { addressed.or(signed_for) };
    audit.describe(service.unwrap_or_default(), &name, key_id);
}

/// Returns the reason that gRPC would give, with AWS's code. The message is left out, because it can quote the request.
pub(crate) fn error(result: &Result<Response, AwsError>) -> Option<(Reason, &'static str)> {
    let (status, code) = match result {
        Ok(response) if response.status().is_success() => return None,
        Ok(response) => (response.status().as_u16(), response.status().canonical_reason().unwrap_or_default()),
        Err(error) => (error.status, error.code),
    };
    let reasons: [(&[&str], Reason); 8] = [
        (&["AccessDenied", "Forbidden"], Reason::AccessDenied),
        (&["ExpiredToken"], Reason::CredentialsExpired),
        (
            &["Signature", "Authentication", "UnrecognizedClient", "IdentityToken", "ClientToken"],
            Reason::Unauthenticated,
        ),
        (&["Throttl", "Too Many", "TooManyRequests"], Reason::Throttled),
        (&["UnknownOperation", "InvalidAction"], Reason::OperationUnknown),
        (&["NotFound", "Not Found", "NoSuch", "DoesNotExist"], Reason::ResourceNotFound),
        (&["Exists"], Reason::ResourceAlreadyExists),
        (&["LimitExceeded"], Reason::LimitExceeded),
    ];
    let reason = match (reasons.iter().find(|(words, _)| words.iter().any(|word| code.contains(word))), status) {
        (Some((_, reason)), _) => *reason,
        (None, 413) => Reason::RequestTooLarge,
        (None, 500..) => Reason::Internal,
        (None, _) => Reason::ValidationFailed,
    };
    Some((reason, code))
}
