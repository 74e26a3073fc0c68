//! What the handlers of all features share: generic resources, policies, tags, keys, pages and common fields.
//!
//! In: validated requests.
//! Out: responses built from the view or from a proposal's result.
//! Never: depending on a feature, or serving an operation itself.

pub mod data_keys;
pub mod discards;
pub mod in_use;
pub mod key_lookup;
mod limits;
pub mod message_attributes;
pub mod page;
pub mod policies;
pub mod queues;
pub mod reachability;
pub mod request_fields;
pub mod resources;
pub mod tags;

use std::sync::Arc;

use bascule_ingress::services::Services;
use bascule_ingress::stack::Stack;

/// What every handler can use. A feature's `Handlers` dereferences to it.
#[derive(Clone)]
pub struct ApiService {
    /// Runs a request through its stages.
    pub stack: Arc<Stack>,
    /// The node's services.
    pub services: Services,
}

/// Defines a feature's `Handlers` and its `FEATURE`, from the names of its operations.
///
/// `state: Type;` before them gives the handlers a field `state`, which starts with its default.
/// `state: Type => function;` also calls the function with the new handlers.
#[macro_export]
macro_rules! feature {
    (state: $state:ty $(=> $start:path)?; $($operation:ident)+) => {
        /// Serves this feature's operations.
        #[derive(Clone)]
        pub struct Handlers {
            api: $crate::ApiService,
            #[allow(dead_code, reason = "most features have no state")]
            state: $state,
        }

        impl std::ops::Deref for Handlers {
            type Target = $crate::ApiService;

            fn deref(&self) -> &Self::Target {
                &self.api
            }
        }

        /// This feature's operations, for the daemon's list.
        pub const FEATURE: bascule_ingress::routes::Feature = bascule_ingress::routes::Feature {
            handlers: |stack, services| {
                let api = $crate::ApiService { stack: std::sync::Arc::clone(stack), services: services.clone() };
                let handlers = std::sync::Arc::new(Handlers { api, state: Default::default() });
                $($start(&handlers);)?
                handlers
            },
            routes: ROUTES,
        };

        // The functions in a static are compiled with this crate. Those in a constant would be compiled with the daemon.
        static ROUTES: &[bascule_ingress::routes::Route] = &[
            $(bascule_ingress::routes::Route::of::<Handlers, bascule_permissions::operation::requests::$operation>()),+
        ];
    };
    ($($operation:ident)+) => {
        $crate::feature! { state: (); $($operation)+ }
    };
}
