//! The command handlers. Each returns the reply text, or the error text that follows `ERROR: `. The texts and the order
//! of the checks match the real broker.

mod access;
mod arguments;
pub(crate) mod classes;
mod consume;
mod context;
mod describe;
mod forwarding;
mod groups;
pub(crate) mod incoming;
mod offsets;
mod protocol;
mod publish;
mod subscriptions;
mod timestamp;
mod topics;
mod transactions;
pub(crate) mod v2;

use bytes::Bytes;
use cursus_wire::quote;

pub(crate) use consume::{StreamEnd, read_stream};
pub(crate) use context::{Answer, Context, Session, StreamRequest};

use crate::state::{At, State};
use arguments::Arguments;
use context::TextResult;
use incoming::Incoming;

pub(crate) async fn execute(
    context: &Context<'_>,
    session: &mut Session,
    incoming: Incoming<'_>,
    body: &Bytes,
) -> Answer {
    let malformed = || Answer::Last("ERROR: malformed_input reason=missing_topic_or_payload".to_owned());
    let (name, text) = match incoming {
        Incoming::Batch if context.shared.options.is_v2() => return v2::publish_batch(context, session, body).await,
        Incoming::Batch => return publish::batch(context, session.principal.as_deref(), body).await,
        Incoming::Unknown(text) => {
            let text = String::from_utf8_lossy(text);
            return Answer::Text(format!("ERROR: unknown_command command={}", quote(&text)));
        }
        Incoming::Malformed => return malformed(),
        Incoming::Undecodable(reason) => {
            return Answer::Text(format!("ERROR: decode_failed reason={}", quote(reason)));
        }
        Incoming::Command(name, text) => (name, text),
    };

    let arguments = Arguments::parse(text);
    if let Err(error) = context.shared.read(|state| access::check(state, session, name, &arguments)) {
        return Answer::from(Err(error.into()));
    }
    if context.shared.options.is_v2()
        && let Some(answer) = v2::execute(context, session, name, &arguments).await
    {
        return answer;
    }

    match name {
        // A broker without subscription groups does not recognise their commands.
        _ if subscriptions::is_subscription_command(name) && context.shared.options.subscription_groups.is_none() => {
            malformed()
        }
        _ if subscriptions::is_subscription_command(name) => {
            context.execute(|state, at| subscriptions::execute(state, at, name, text)).await.into()
        }
        "CONSUME" => consume::consume(context, session, &arguments).await,
        "STREAM" => consume::stream(context, &arguments),
        "PUBLISH" => publish::text(context, &arguments).await.into(),
        "JOIN_GROUP" => groups::join(context, &arguments).await.into(),
        "AUTH" => context.shared.read(|state| access::auth(state, session, &arguments)).into(),
        "LIST" => {
            let session = &*session;
            context.execute(|state, at| topics::list(state, at, session.principal.as_deref())).await.into()
        }
        "NEGOTIATE" => protocol::negotiate(&context.shared.options, session, &arguments).into(),
        _ => {
            if let Some(result) = context.shared.read(|state| execute_read(state, context.at(), name, &arguments)) {
                return result.into();
            }
            context.execute(|state, at| execute_write(state, at, name, &arguments)).await.into()
        }
    }
}

/// Executes a read-only command. Returns `None` for any other command.
fn execute_read(state: &State, at: At, name: &str, arguments: &Arguments) -> Option<TextResult> {
    Some(match name {
        "HELP" => Ok(protocol::help(&state.options)),
        "PROTOCOL_INFO" => Ok(protocol::info(&state.options)),
        "METADATA" => topics::metadata(state, at, arguments),
        "LIST_OFFSETS" => topics::list_offsets(state, at, arguments),
        "DESCRIBE" => describe::topic(state, at, arguments),
        "LIST_CLUSTER" => describe::brokers(state),
        "CLUSTER_STATUS" => describe::cluster(state, at),
        "FIND_COORDINATOR" => groups::find_coordinator(state, at, arguments),
        "GROUP_STATUS" => groups::status(state, at, arguments),
        "LIST_GROUPS" => Ok(groups::list(state, at)),
        "TXN_STATUS" => transactions::status(state, at, arguments),
        _ => return None,
    })
}

/// Executes a command that changes state or needs another broker.
fn execute_write(state: &mut State, at: At, name: &str, arguments: &Arguments) -> TextResult {
    match name {
        "CREATE" => topics::create(state, at, arguments),
        "DELETE" => topics::delete(state, arguments),
        "ELECT_LEADER" => topics::elect_leader(state, arguments),
        "REGISTER_GROUP" => groups::register(state, at, arguments),
        "SYNC_GROUP" => groups::sync(state, at, arguments),
        "HEARTBEAT" => groups::heartbeat(state, at, arguments),
        "LEAVE_GROUP" => groups::leave(state, at, arguments),
        "FETCH_OFFSET" => offsets::fetch(state, at, arguments),
        "COMMIT_OFFSET" => offsets::commit(state, at, arguments),
        "BATCH_COMMIT" => offsets::commit_batch(state, at, arguments),
        "INIT_PRODUCER_ID" => transactions::init(state, at, arguments),
        "BEGIN_TXN" => transactions::begin(state, at, arguments),
        "TXN_PUBLISH" => transactions::publish(state, at, arguments),
        "SEND_OFFSETS_TO_TXN" => transactions::send_offsets(state, at, arguments),
        "END_TXN" => transactions::end(state, at, arguments),
        _ => Err(format!("command_failed reason=\"the embedded cluster does not implement {name}\"").into()),
    }
}
