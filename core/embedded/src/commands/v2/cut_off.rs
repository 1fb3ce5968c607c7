//! The answers of a broker that is cut off from its peers.

use super::offsets;
use crate::commands::arguments::Arguments;
use crate::commands::context::{Answer, Context, Refused, TextResult, check_coordinator};
use crate::commands::groups;
use crate::state::{At, State};

/// Executes a command that needs the Raft leader or a group. Returns `None` for the others.
pub(super) async fn execute(context: &Context<'_>, name: &str, arguments: &Arguments) -> Option<Answer> {
    let is_classic = arguments.get("protocol").is_none() && arguments.get("topic").is_some();
    let handler: fn(&mut State, At, &Arguments) -> TextResult = match name {
        "CREATE" | "DELETE" | "TRUNCATE" | "LIST" | "DESCRIBE" => return Some(Err("no_raft_leader".into()).into()),
        "FIND_COORDINATOR" => |state, at, arguments| groups::find_coordinator(state, at, arguments),
        "GROUP_STATUS" => |state, at, arguments| groups::status(state, at, arguments),
        "LIST_GROUPS" => |state, at, _| Ok(groups::list(state, at)),
        "FETCH_OFFSET" => |state, at, arguments| offsets::fetch(state, at, arguments),
        "HEARTBEAT" if is_classic => groups::heartbeat,
        "SYNC_GROUP" if is_classic => groups::sync,
        "JOIN_GROUP" | "SYNC_GROUP" | "HEARTBEAT" | "LEAVE_GROUP" | "REGISTER_GROUP" | "COMMIT_OFFSET"
        | "BATCH_COMMIT" => return Some(Err(fail_write(context, arguments).await).into()),
        _ => return None,
    };
    let act = |state: &mut State| handler(state, context.at(), arguments);
    Some(context.shared.change(|state| state.as_seen_by(context.broker, act)).into())
}

/// A write to one of the broker's former groups waits for replicas until the request times out.
async fn fail_write(context: &Context<'_>, arguments: &Arguments) -> Refused {
    let group = arguments.get("group").unwrap_or_default();
    let check = |state: &mut State| check_coordinator(state, context.at(), group);
    if let Err(redirect) = context.shared.change(|state| state.as_seen_by(context.broker, check)) {
        return redirect.into();
    }
    context.pause(context.shared.options.request_timeout).await;
    "request_timeout outcome=unknown".into()
}
