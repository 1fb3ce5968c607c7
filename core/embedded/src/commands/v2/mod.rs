//! The commands that a Wire v2 broker handles differently. All others use the handlers of the parent module.
//!
//! Not implemented: event sourcing and inter-broker commands.

mod browse;
mod consume;
mod cooperative;
mod cut_off;
mod definition;
mod errors;
mod groups;
mod multi_topic;
mod offsets;
mod publish;
mod topics;
mod transactions;

pub(crate) use consume::read_stream;
pub(crate) use errors::structured_error;
pub(crate) use publish::{batch as publish_batch, is_unacknowledged};

use cursus_wire::cooperative::{FEATURE, GROWTH_FEATURE};

use super::arguments::Arguments;
use super::context::{Answer, Context, Session};

/// The commands that a restarted broker refuses while it restores its groups from the internal offsets topic.
const NEED_GROUP_STATE: [&str; 12] = [
    "BATCH_COMMIT",
    "COMMIT_OFFSET",
    "CONSUME",
    "FETCH_OFFSET",
    "GROUP_STATUS",
    "HEARTBEAT",
    "JOIN_GROUP",
    "LEAVE_GROUP",
    "LIST_GROUPS",
    "REGISTER_GROUP",
    "STREAM",
    "SYNC_GROUP",
];

/// The reply to HELP. Clients infer the broker's features from it, so it lists only commands that are implemented.
const HELP: &str = "OK commands=AUTH,CREATE,DELETE,TRUNCATE,LIST,LIST_CLUSTER,CLUSTER_STATUS,ELECT_LEADER,PUBLISH,\
    CONSUME,STREAM,HELP,HEARTBEAT,JOIN_GROUP,SYNC_GROUP,LEAVE_GROUP,COMMIT_OFFSET,BATCH_COMMIT,REGISTER_GROUP,\
    GROUP_STATUS,FETCH_OFFSET,LIST_GROUPS,LIST_OFFSETS,DESCRIBE,INIT_PRODUCER_ID,BEGIN_TXN,TXN_PUBLISH,\
    SEND_OFFSETS_TO_TXN,END_TXN,TXN_STATUS,FIND_COORDINATOR,METADATA,BROWSE_MESSAGES,ALTER_TOPIC_CONFIG";

/// Executes a command that Wire v2 handles differently. Returns `None` if the caller should use the handler that both
/// wire versions share.
pub(super) async fn execute(
    context: &Context<'_>,
    session: &mut Session,
    name: &str,
    arguments: &Arguments,
) -> Option<Answer> {
    let shared = context.shared;
    let at = context.at();
    if NEED_GROUP_STATE.contains(&name) && shared.read(|state| state.is_recovering(at)) {
        return Some(Err(groups::RECOVERING.into()).into());
    }
    if shared.read(|state| state.is_cut_off(at.broker))
        && let Some(answer) = cut_off::execute(context, name, arguments).await
    {
        return Some(answer);
    }
    if matches!(name, "COMMIT_OFFSET" | "BATCH_COMMIT")
        && let Err(error) = shared.change(|state| offsets::check_not_moving(state, at, arguments))
    {
        return Some(Err(error).into());
    }

    let has = |key| arguments.get(key).is_some();
    Some(match name {
        "HELP" if !shared.options.cooperative_groups => Answer::Text(HELP.to_owned()),
        "HELP" if shared.options.strict_cooperative_groups => Answer::Text(format!("{HELP} features={FEATURE}")),
        "HELP" => Answer::Text(format!("{HELP} features={FEATURE},{GROWTH_FEATURE}")),
        "CONSUME" => consume::consume(context, session, arguments).await,
        "STREAM" => consume::stream(context, arguments).await,
        "PUBLISH" => publish::text(context, arguments).await.into(),
        "BROWSE_MESSAGES" => browse::browse(context, arguments),
        "JOIN_GROUP" | "HEARTBEAT" | "LEAVE_GROUP" if arguments.get("protocol") == Some("cooperative") => {
            cooperative::membership(context, name, arguments).await.into()
        }
        "JOIN_GROUP" | "SYNC_GROUP" if !has("topic") => multi_topic::membership(context, name, arguments).await.into(),
        "JOIN_GROUP" if !has("generation") => groups::join(context, arguments).await.into(),
        "LEAVE_GROUP" => groups::leave(context, arguments).await.into(),
        "METADATA" => shared.read(|state| definition::metadata(state, at, arguments)).into(),
        "LIST_OFFSETS" => shared.read(|state| topics::list_offsets(state, at, arguments)).into(),
        "FETCH_OFFSET" => shared.read(|state| offsets::fetch(state, at, arguments)).into(),
        "TXN_STATUS" => shared.read(|state| transactions::status(state, at, arguments)).into(),
        _ => {
            let handler = match name {
                "CREATE" => definition::create,
                "ALTER_TOPIC_CONFIG" => definition::alter,
                "DESCRIBE" => definition::describe,
                "DELETE" => topics::delete,
                "TRUNCATE" => topics::truncate,
                "REGISTER_GROUP" if has("topics") || has("pattern") => multi_topic::register,
                "REGISTER_GROUP" => groups::register,
                "COMMIT_OFFSET" => offsets::commit,
                "BATCH_COMMIT" if has("ownerships") => offsets::commit_with_tokens,
                "BATCH_COMMIT" if has("topic_offsets") => multi_topic::commit,
                "BATCH_COMMIT" => offsets::commit_batch,
                "INIT_PRODUCER_ID" => transactions::init,
                "BEGIN_TXN" => transactions::begin,
                "TXN_PUBLISH" => transactions::publish,
                "SEND_OFFSETS_TO_TXN" => transactions::send_offsets,
                "END_TXN" => transactions::end,
                _ => return None,
            };
            context.execute(|state, at| handler(state, at, arguments)).await.into()
        }
    })
}
