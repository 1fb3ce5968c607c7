//! REGISTER_GROUP, JOIN_GROUP and LEAVE_GROUP. The coordinator stores a membership change before it replies.

use crate::commands::arguments::Arguments;
use crate::commands::context::{Context, TextResult, check_coordinator, check_group};
use crate::commands::forwarding::check_quorum;
use crate::commands::groups::{self, MemberArguments, generation, membership};
use crate::state::{At, State};

pub(super) const RECOVERING: &str = "consumer_metadata_recovering";
pub(super) const UNAVAILABLE: &str = "coordinator_not_available";

pub(super) fn register(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let topic = arguments.require("topic", "REGISTER_GROUP")?;
    check_coordinator(state, at, arguments.require("group", "REGISTER_GROUP")?)?;
    if state.topics.get(topic).is_some() && state.topic(topic, at).is_none() {
        return Err(format!("topic_materialization_pending topic={topic}").into());
    }
    groups::register(state, at, arguments)
}

/// Joins as a new member.
pub(super) async fn join(context: &Context<'_>, arguments: &Arguments) -> TextResult {
    let named = MemberArguments::read(arguments, "JOIN_GROUP")?;
    if arguments.get("protocol") == Some("cooperative") {
        return Err("cooperative_not_enabled".into());
    }
    let entered = context.execute(|state, at| {
        check_group(state, at, named.group, named.topic)?;
        state.topics.get(named.topic).ok_or_else(|| format!("topic_not_found topic={}", named.topic))?;
        check_quorum(state, UNAVAILABLE)?;
        groups::enter(state, at, named)
    });
    let (_, member, _) = entered.await?;
    wait_until_stored(context).await;
    let reply = context.shared.read(|state| {
        let group = state.groups.get(named.group)?;
        Some(membership(group.generation, &member, &group.members.get(&member)?.partitions))
    });
    Ok(reply.ok_or(UNAVAILABLE)?)
}

pub(super) async fn leave(context: &Context<'_>, arguments: &Arguments) -> TextResult {
    let named = MemberArguments::read(arguments, "LEAVE_GROUP")?;
    let caller = named.caller(generation(arguments, "LEAVE_GROUP")?);
    let left = context.execute(|state, at| {
        check_group(state, at, named.group, named.topic)?;
        state.groups.check_generation(caller)?;
        check_quorum(state, UNAVAILABLE)?;
        groups::leave(state, at, arguments)
    });
    let reply = left.await?;
    wait_until_stored(context).await;
    Ok(reply)
}

async fn wait_until_stored(context: &Context<'_>) {
    let options = &context.shared.options;
    let lag = options.lag(options.rebalance_lag);
    if !lag.is_zero() && context.pause(lag).await {
        context.shared.change(|state| state.groups.settle(context.at().now));
    }
}
