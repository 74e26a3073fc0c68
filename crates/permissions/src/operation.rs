//! Ties each request type in `proto/` to its response type and to its row in the catalog of operations.

use std::any::Any;

use bascule_api::fields::{self, Fields};
use bascule_api::json::ContractMessage;

pub use bascule_policy::catalog::Operation;

/// The request of an API operation.
pub trait OperationRequest: ContractMessage + 'static {
    /// Its operation.
    const OPERATION: Operation;
    /// Its response, or one message of its response stream.
    type Response: ContractMessage + 'static;
    /// [`Unary`], [`ServerStream`] or [`TwoWayStream`].
    type Form;
}

/// One request and one response.
pub struct Unary;
/// One request and a stream of responses.
pub struct ServerStream;
/// A stream of requests and a stream of responses.
pub struct TwoWayStream;

type RequestName = fn() -> String;

fn name_of<M: ContractMessage>() -> String {
    M::full_name()
}

macro_rules! form {
    (unary) => {
        Unary
    };
    (server_stream) => {
        ServerStream
    };
    (two_way_stream) => {
        TwoWayStream
    };
}

// If a name is not found in `Operation` here, add its row to crates/policy/src/catalog/operations.rs.
macro_rules! requests {
    ($($service:literal $name:ident $form:ident $request:ty, $response:ty;)+) => {
        $(impl OperationRequest for $request {
            const OPERATION: Operation = Operation::$name;
            type Response = $response;
            type Form = form!($form);
        })+

        /// The request type of each operation, under the operation's name.
        #[expect(missing_docs, reason = "the request types have the documentation")]
        pub mod requests {
            $(pub type $name = $request;)+
        }

        /// Every operation, with a function that returns the protobuf name of its request.
        pub(crate) const REQUEST_NAMES: &[(Operation, RequestName)] =
            &[$((Operation::$name, name_of::<$request>),)+];

        /// Every operation in `proto/`, with the full name of its service.
        pub const METHODS: &[(&str, Operation)] = &[$(($service, Operation::$name),)+];
    };
}

bascule_api::with_methods!(requests);

/// A request or response of any type. Code that takes this is compiled once instead of once for each operation.
pub trait AnyMessage: Any + Send + Sync {
    /// The protobuf name, such as `bascule.v1.PutRuleRequest`.
    fn message_name(&self) -> String;
    /// The size of its encoding.
    fn size_bytes(&self) -> usize;
    /// Its protobuf encoding.
    fn to_bytes(&self) -> Vec<u8>;
}

impl dyn AnyMessage {
    /// Its fields by name.
    pub fn to_fields(&self) -> Fields {
        Fields::of_encoded(&self.message_name(), &self.to_bytes())
    }
}

impl<M: ContractMessage + 'static> AnyMessage for M {
    fn message_name(&self) -> String {
        M::full_name()
    }

    fn size_bytes(&self) -> usize {
        self.encoded_len()
    }

    fn to_bytes(&self) -> Vec<u8> {
        fields::encode(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_match_the_api_descriptors() {
        let mut in_proto: Vec<Operation> = METHODS.iter().map(|(_, operation)| *operation).collect();
        in_proto.sort_unstable();
        assert_eq!(in_proto, Operation::ALL, "each operation needs exactly one `rpc` in proto/");
    }
}
