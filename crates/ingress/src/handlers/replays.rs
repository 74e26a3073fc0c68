//! The handlers of replay requests.
//!
//! In: requests to start, read and change replays.
//! Out: replays from the view, and commands that store them.
//! Never: reads or publishes an event. The delivery service does that.

mod change;
mod read;
mod start;

use bascule_api::status::Refusal;
use bascule_api::v1;

use crate::handlers::{ApiService, RequestHandler};
use crate::stack::Incoming;

macro_rules! handlers {
    ($($request:ident $answer:ident $check:path, $work:ident;)+) => {
        $(impl RequestHandler<v1::$request> for ApiService {
            type Answer = v1::$answer;

            async fn handle(&self, request: Incoming<v1::$request>) -> Result<Self::Answer, Refusal> {
                self.stack.run(request, $check, |validated| Box::pin(self.$work(validated))).await
            }
        })+
    };
}

handlers! {
    StartReplayRequest StartReplayResponse start::check, handle_start_replay;
    DescribeReplayRequest DescribeReplayResponse read::check_describe, handle_describe_replay;
    ListReplaysRequest ListReplaysResponse read::check_list, handle_list_replays;
    PauseReplayRequest PauseReplayResponse change::check_pause, handle_change_replay;
    ResumeReplayRequest ResumeReplayResponse change::check_resume, handle_change_replay;
    CancelReplayRequest CancelReplayResponse change::check_cancel, handle_change_replay;
    DeleteReplayRequest DeleteReplayResponse change::check_delete, handle_change_replay;
}
