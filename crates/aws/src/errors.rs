//! Errors of the AWS endpoint, and their JSON and XML forms.

use http::{HeaderValue, StatusCode};

use bascule_api::reasons::Reason;
use bascule_api::status::{MessageForm, Refusal};
use bascule_model::secret_scan;

use crate::service::{Request, Response, respond};
use crate::{rest, xml};

/// An error as AWS clients see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AwsError {
    pub(crate) status: u16,
    /// `__type` in JSON, `Code` in XML.
    pub(crate) code: &'static str,
    pub(crate) message: String,
    /// The code in the query protocol, where it differs. JSON 1.0 responses carry it in `x-amzn-query-error`.
    pub(crate) query_code: Option<&'static str>,
}

impl AwsError {
    pub(crate) fn new(status: u16, code: &'static str, message: impl Into<String>) -> Self {
        Self { status, code, message: message.into(), query_code: None }
    }

    pub(crate) const fn with_query_code(mut self, code: &'static str) -> Self {
        self.query_code = Some(code);
        self
    }
}

/// Uses EventBridge's error codes, with the query protocol's spelling of those that all services share.
impl From<Refusal> for AwsError {
    fn from(refusal: Refusal) -> Self {
        let code = refusal.reason.aws_error();
        let error = Self::new(if code == "InternalException" { 500 } else { 400 }, code, refusal.message);
        match (refusal.reason, code) {
            (Reason::AccessDenied, _) => error.with_query_code("AccessDenied"),
            (Reason::Unauthenticated, _) => error.with_query_code("InvalidClientTokenId"),
            (Reason::CredentialsExpired, _) => error.with_query_code("ExpiredToken"),
            (_, "ValidationException") => error.with_query_code("ValidationError"),
            (_, "ThrottlingException") => error.with_query_code("Throttling"),
            (_, "InternalException") => error.with_query_code("InternalFailure"),
            _ => error,
        }
    }
}

/// Words a denial as all services of AWS do. Tools read the action from that.
pub(crate) fn reword_denial(mut refusal: Refusal) -> Refusal {
    if let MessageForm::Denial { why } = &refusal.form {
        let [principal, action, resource] =
            ["principal", "action", "resource"].map(|key| refusal.metadata.get(key).map_or("", String::as_str));
        refusal.message =
            format!("User: {principal} is not authorized to perform: {action} on resource: {resource} because {why}");
    }
    refusal
}

impl AwsError {
    /// The response, in the protocol of the request. `namespace` is the XML namespace of the service.
    pub(crate) fn render(&self, request: &Request, namespace: &str, request_id: &str) -> Response {
        let (mut status, query_code) = (self.status, self.query_code.unwrap_or(self.code));
        let is_sqs_json = request.target("AmazonSQS").is_some();
        let message = secret_scan::redact(&self.message).into_owned();
        let fault = if status < 500 { "Sender" } else { "Receiver" };
        let as_json = crate::sqs::query_error_as_json(request, namespace, [fault, query_code, &message], request_id);
        let mut response = if let Some(response) = as_json {
            response
        } else if request.is_query_protocol() {
            respond(xml::CONTENT_TYPE, xml::error(namespace, status, query_code, &message, request_id))
        } else if request.is_rest() {
            rest::error(self.code, &message)
        } else {
            let content_type = if is_sqs_json { "application/x-amz-json-1.0" } else { "application/x-amz-json-1.1" };
            respond(content_type, serde_json::json!({"__type": self.code, "message": message}).to_string())
        };
        if !is_sqs_json
            && !request.is_query_protocol()
            && let Ok(value) = HeaderValue::from_str(self.code)
        {
            response.headers_mut().insert("x-amzn-errortype", value);
        }
        if is_sqs_json && let Ok(value) = HeaderValue::try_from(format!("{query_code};{fault}")) {
            response.headers_mut().insert("x-amzn-query-error", value);
        }
        // EventBridge, KMS and CloudTrail report these with status 400.
        let forbidden = [
            "AccessDenied",
            "ExpiredToken",
            "InvalidClientTokenId",
            "MissingAuthenticationToken",
            "SignatureDoesNotMatch",
        ];
        if (is_sqs_json || request.header("x-amz-target").is_none()) && forbidden.contains(&query_code) {
            status = 403;
        }
        *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        response
    }
}
