//! A complete kind of outside target with its adapter, to copy from. It writes each event as a line to a TCP server.

use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use bascule_egress::{Address, Failure, Outbound, Security};
use bascule_model::ambient::PortFuture;
use bascule_model::arn::Arn;
use bascule_model::target::Target;
use bascule_model::uid::Uid;
use bascule_statemachine::level::Feature;
use bascule_statemachine::level::resources::SERVICE_DESTINATION;
use bascule_view::{Resource, View};

use crate::adapter::{Adapter, AdapterPorts, Message, Sink, SinkSetup};
use crate::batcher::{Answer, BatchSink, Batcher};
use crate::code::DeadLetterCode;
use crate::kind::{CallLimits, TargetKind};
use crate::outcome::AttemptOutcome;

/// The kind belongs in this crate, so that `ingress` can validate and authorize its targets.
pub(super) struct Lines;

impl TargetKind for Lines {
    fn name(&self) -> &'static str {
        "line server"
    }

    fn label(&self) -> &'static str {
        "lines"
    }

    fn feature(&self) -> Feature {
        // Replace this with a new feature of the highest level.
        Feature::Unassigned
    }

    fn call_limits(&self, target: &Target) -> CallLimits {
        CallLimits { concurrent: 4, batch_events: 100, batch_bytes: 1_048_576, ..CallLimits::SINGLE }
            .with(&target.calls)
    }

    fn connection(&self, view: &View, target: &Target) -> Option<Uid> {
        find(view, &target.arn)?.reference("connection")
    }

    fn destination(&self, view: &View, target: &Target) -> Option<Arc<Resource>> {
        find(view, &target.arn).cloned()
    }
}

fn find<'a>(view: &'a View, arn: &Arn) -> Option<&'a Arc<Resource>> {
    view.resource(SERVICE_DESTINATION.kind, view.account_here(arn)?, arn.resource_of("bascule", "target")?)
}

/// The adapter and its sink belong in the crate `adapters`.
struct LineAdapter(Outbound);

/// How `bascule_adapters::all` would create it.
const _: fn(&AdapterPorts) -> Arc<dyn Adapter> = |ports| Arc::new(LineAdapter(ports.outbound.clone()));

impl Adapter for LineAdapter {
    fn open(&self, setup: SinkSetup) -> Result<Arc<dyn Sink>, AttemptOutcome> {
        let address = setup.destination.and_then(|it| it.addresses.first()?.parse().ok());
        let address = address.ok_or_else(|| AttemptOutcome::missing("the destination's address"))?;
        let sink =
            Arc::new(LineSink { outbound: self.0.for_account(setup.account), address, security: setup.security });
        Ok(Arc::new(Batcher::<Message>::new(sink, setup.limits)))
    }
}

struct LineSink {
    outbound: Outbound,
    address: Address,
    security: Security,
}

impl LineSink {
    /// The server answers with one byte per line: `+` once it has stored the event.
    async fn exchange(&self, batch: &[Message]) -> Result<Vec<u8>, Failure> {
        // A real sink keeps its connections in a pool, and that in `SinkSetup::shared`.
        let mut stream = self.outbound.connect(&self.address, &self.security).await?;
        for message in batch {
            stream.write_all(&[message.delivery.to_string().as_bytes(), b" ", &message.body, b"\n"].concat()).await?;
        }
        stream.flush().await?;
        let mut answers = vec![0; batch.len()];
        stream.read_exact(&mut answers).await?;
        Ok(answers)
    }
}

impl BatchSink for LineSink {
    fn send<'a>(&'a self, batch: &'a [Message]) -> PortFuture<'a, Vec<Answer>> {
        let outcome = |answer| match answer {
            b'+' => AttemptOutcome::Accepted,
            _ => {
                AttemptOutcome::failed(DeadLetterCode::ErrorFromTarget, "the server did not store the event".to_owned())
            }
        };
        Box::pin(async move {
            match self.exchange(batch).await {
                Ok(answers) => answers.into_iter().map(outcome).map(Answer::Own).collect(),
                Err(failure) => vec![Answer::Own(failure.into()); batch.len()],
            }
        })
    }

    fn check(&self) -> PortFuture<'_, Result<String, AttemptOutcome>> {
        Box::pin(async move {
            self.exchange(&[]).await?;
            Ok(format!("{} accepts connections.", self.address))
        })
    }
}
