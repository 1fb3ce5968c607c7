//! REGISTER_GROUP, JOIN_GROUP and LEAVE_GROUP. The coordinator stores a membership change before it replies.

use crate::commands::arguments::Arguments;
use crate::commands::context::{Context, Refused, TextResult, check_coordinator, check_group};
use crate::commands::forwarding::check_quorum;
use crate::commands::groups::{self, MemberArguments, generation, membership};
use crate::state::{At, State};

pub(super) const RECOVERING: &str = "consumer_metadata_recovering";
pub(super) const UNAVAILABLE: &str = "coordinator_not_available";

pub(super) fn register(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let topic = arguments.require("topic", "REGISTER_GROUP")?;
    let group = arguments.require("group", "REGISTER_GROUP")?;
    check_coordinator(state, at, group)?;
    let partitions = partition_count(state, at, topic)?;
    let refuse = |reason| Refused::from(format!("ERROR: {reason}")).because("register_group_failed");
    state.groups.check_token(group, None).map_err(refuse)?;
    check_quorum(state, groups::REPLICATION_FAILED)?;
    let is_reserved = |partition| state.transactions.check_unreserved(group, topic, partition).is_err();
    state.groups.extend(group, topic, partitions, is_reserved)?;
    groups::register(state, at, arguments)
}

pub(super) fn partition_count(state: &State, at: At, topic: &str) -> Result<u32, String> {
    state.topics.get(topic).ok_or_else(|| format!("topic_not_found topic={topic}"))?;
    Ok(state.topic(topic, at).ok_or_else(|| format!("topic_materialization_pending topic={topic}"))?.count())
}

/// Executes a JOIN_GROUP without a generation: adds a new member, and replies once the join has been stored.
pub(super) async fn join(context: &Context<'_>, arguments: &Arguments) -> TextResult {
    let named = MemberArguments::read(arguments, "JOIN_GROUP")?;
    let entered = context.execute(|state, at| {
        check_group(state, at, named.group, named.topic)?;
        state.topics.get(named.topic).ok_or_else(|| format!("topic_not_found topic={}", named.topic))?;
        check_quorum(state, UNAVAILABLE)?;
        groups::enter(state, at, named).map_err(|refused| {
            if state.is_cluster() {
                refused.within(|text| format!("ERROR: {text}")).because(UNAVAILABLE)
            } else {
                refused
            }
        })
    });
    let member = entered.await?.member;

    wait_until_stored(context).await;
    let reply = context.shared.read(|state| {
        let group = state.groups.get(named.group)?;
        let is_member = group.members.contains_key(&member);
        is_member.then(|| membership(group.generation, &member, group.assignments(&member)))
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

/// Waits for `rebalance_lag`, the time that storing a membership change takes, and applies the changes that are due.
/// Returns false if the broker shuts down first.
pub(super) async fn wait_until_stored(context: &Context<'_>) -> bool {
    let options = &context.shared.options;
    let lag = options.lag(options.rebalance_lag);
    let is_stored = if lag.is_zero() { true } else { context.pause(lag).await };
    context.shared.change(|state| state.groups.settle(context.at().now));
    is_stored
}
