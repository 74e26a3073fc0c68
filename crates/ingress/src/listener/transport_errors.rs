//! Adds API error reasons to errors that the gRPC library raises before a request reaches the middleware stack.
//!
//! Bascule's own errors always carry `grpc-status-details-bin`; the library's never do.

use http::Response;
use tonic::body::Body;
use tonic::{Code, Status};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;

/// The header that carries status details.
const DETAILS: &str = "grpc-status-details-bin";

/// Adds a reason to a library error. Other responses pass unchanged.
pub(super) fn add_reason(response: Response<Body>) -> Response<Body> {
    if response.headers().contains_key(DETAILS) {
        return response;
    }
    let status = Status::from_header_map(response.headers());
    match status.and_then(|status| refusal(status.code(), status.message())) {
        Some(refusal) => refusal.to_status().into_http(),
        None => response,
    }
}

fn refusal(code: Code, message: &str) -> Option<Refusal> {
    let (reason, message) = match code {
        Code::OutOfRange => (Reason::RequestTooLarge, message.trim_start_matches("Error, ")),
        // Without details this code comes from the library, which could not decode the request.
        Code::Internal => (Reason::ValidationFailed, message),
        // A non-empty message means an unsupported encoding. Leave that error alone, because its headers list the
        // supported ones.
        Code::Unimplemented if message.is_empty() => {
            (Reason::OperationUnknown, "unknown operation; use gRPC reflection to list the available ones")
        }
        _ => return None,
    };
    Some(Refusal::new(reason, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answered(status: &Status) -> Response<Body> {
        add_reason(status.clone().into_http())
    }

    #[test]
    fn grpc_library_errors_get_a_reason() {
        for (status, reason, message) in [
            (
                Status::out_of_range("Error, decoded message length too large: found 9 bytes, the limit is: 4 bytes"),
                Reason::RequestTooLarge,
                "decoded message length too large: found 9 bytes, the limit is: 4 bytes",
            ),
            (Status::internal("failed to decode"), Reason::ValidationFailed, "failed to decode"),
            (
                Status::unimplemented(""),
                Reason::OperationUnknown,
                "unknown operation; use gRPC reflection to list the available ones",
            ),
        ] {
            let status = Status::from_header_map(answered(&status).headers()).unwrap();
            let refusal = Refusal::from_status(&status).unwrap();
            assert_eq!((refusal.reason, refusal.message.as_str()), (reason, message));
            assert_eq!(status.code(), reason.code());
        }
    }

    #[test]
    fn other_responses_pass_unchanged() {
        let ours = Refusal::new(Reason::Internal, "a fault of ours").to_status();
        let told = Status::from_header_map(answered(&ours).headers()).unwrap();
        assert_eq!(Refusal::from_status(&told).unwrap().reason, Reason::Internal);
        let zipped = Status::unimplemented("Content is compressed with `gzip` which isn't supported");
        let told = Status::from_header_map(answered(&zipped).headers()).unwrap();
        assert_eq!((told.code(), told.message()), (Code::Unimplemented, zipped.message()));
        let unknown = Status::not_found("no such service");
        let told = Status::from_header_map(answered(&unknown).headers()).unwrap();
        assert_eq!((told.code(), told.message()), (Code::NotFound, "no such service"));
        assert!(Status::from_header_map(add_reason(Response::new(Body::empty())).headers()).is_none());
    }
}
