//! The flags and variables that give a W3C trace context to what a command sends.

use bascule_api::trace::TraceContext;
use clap::Args;
use tokio::io::AsyncWriteExt;

use crate::verbs::CliContext;

/// The trace context of a command.
#[derive(Debug, Args)]
pub struct TraceArgs {
    /// W3C trace context for whatever has none of its own [default: $TRACEPARENT, with $TRACESTATE]
    #[arg(long, value_name = "HEADER")]
    traceparent: Option<String>,
    /// W3C trace state that belongs to `--traceparent`
    #[arg(long, value_name = "HEADER", requires = "traceparent")]
    tracestate: Option<String>,
}

impl TraceArgs {
    /// Reads the flags, or else the variables. An invalid context is ignored, as W3C requires; a flag gets a warning.
    pub async fn context(&self, ctx: &mut CliContext) -> Option<TraceContext> {
        let Some(traceparent) = &self.traceparent else {
            let variable = |name| (ctx.variable)(name).and_then(|value| value.into_string().ok());
            return TraceContext::parse(&variable("TRACEPARENT")?, &variable("TRACESTATE").unwrap_or_default());
        };
        let context = TraceContext::parse(traceparent, self.tracestate.as_deref().unwrap_or_default());
        if context.is_none() && !traceparent.is_empty() {
            let warning = "warning: `--traceparent` is ignored, because it is invalid. A valid one looks like \
                           00-0123456789abcdef0123456789abcdef-0123456789abcdef-01\n";
            // A warning that cannot be written must not stop the command.
            let _ = ctx.stderr.write_all(warning.as_bytes()).await;
            let _ = ctx.stderr.flush().await;
        }
        context
    }
}
