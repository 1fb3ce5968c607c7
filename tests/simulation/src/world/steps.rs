//! Applies a plan's steps to the cluster, the network and the members.

use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::Commit;

use super::{End, Member, World, members_of, write::Write};
use crate::network::Direction;
use crate::plan::{Action, Style};
use crate::topics::{GROUP, TOPIC, index_of, locate, name};

impl World<'_> {
    fn live_member(&self, member: usize) -> Option<&Member> {
        self.members.get(&member).filter(|member| member.closing.is_none())
    }

    fn locate(&self, index: u32) -> (&'static str, u32) {
        locate(self.plan.multi_topic, index)
    }

    fn port(&self, broker: usize) -> u16 {
        9000 + u16::try_from(broker).unwrap_or(0)
    }

    fn block(&mut self, ways: Vec<(usize, u16, Direction)>, ms: u64) {
        ways.iter().for_each(|(host, port, way)| self.network.block(*host, *port, *way));
        self.lasts(ms, End::Open(ways));
    }

    async fn kill_broker(&mut self, broker: usize, ms: u64) -> bool {
        let done = self.cluster.kill_broker(broker).await.is_ok();
        self.lasts(ms, End::Restart(broker));
        done
    }

    fn produce(&mut self, partition: u32, count: u64, size: usize) -> bool {
        let from = self.oracle.end(partition);
        self.oracle.written(partition, count, true);
        self.append(partition, Write::Records { offsets: from..from + count, size })
    }

    fn append(&mut self, partition: u32, write: Write) -> bool {
        let done = write.apply(&self.cluster, self.locate(partition), partition);
        self.writes.push((partition, write));
        done
    }

    /// Applies an action, and returns whether it was possible.
    pub(super) async fn apply(&mut self, what: &Action) -> bool {
        self.reap_closed().await;
        if what.needs_topic() && self.cluster.end_offsets(self.locate(0).0).is_empty() {
            return false;
        }
        let both = [Direction::ToBroker, Direction::ToMember];
        let cluster = self.cluster.clone();
        match what {
            Action::Produce { partition, count, size } => self.produce(*partition, *count, *size),
            Action::Grow => {
                let (topic, _) = self.locate(0);
                let before = cluster.end_offsets(topic).len() as u32;
                let done = cluster.create_topic(topic, before + 1).is_ok();
                if done {
                    self.oracle.grown();
                }
                // An eager group need not assign added partitions: a fault can defeat a member's one attempt.
                if done && self.oracle.is_incremental() {
                    self.produce(before, 20, 0);
                }
                done
            }
            Action::Delete { ms } => {
                let partitions = cluster.end_offsets(TOPIC).len() as u32;
                let done = cluster.delete_topic(TOPIC).is_ok();
                self.oracle.topic_deleted(Duration::from_millis(*ms));
                self.lasts(*ms, End::Restore(partitions));
                done
            }
            Action::Marker { partition } => {
                self.oracle.written(*partition, 1, false);
                self.append(*partition, Write::Marker)
            }
            Action::Aborted { partition, count } => {
                self.oracle.written(*partition, count + 1, false);
                self.append(*partition, Write::Aborted(*count))
            }
            Action::Retention { partition } => {
                let earliest = self.draw.below(self.oracle.end(*partition) + 1);
                self.oracle.forgotten(*partition, earliest);
                let (topic, number) = self.locate(*partition);
                cluster.delete_records(topic, number, earliest).is_ok()
            }
            Action::Start { member } if !self.members.contains_key(member) => {
                self.start(*member);
                true
            }
            Action::Close { member, timeout_ms } => {
                let Some(found) = self.live_member(*member) else { return false };
                let closing = self.close(found, Duration::from_millis(*timeout_ms), false);
                self.members.get_mut(member).is_some_and(|member| member.closing.replace(closing).is_none())
            }
            Action::CloseAll { timeout_ms } => {
                let time = Duration::from_millis(*timeout_ms);
                let live: Vec<usize> =
                    self.members.iter().filter(|(_, it)| it.closing.is_none()).map(|(i, _)| *i).collect();
                let closing: Vec<_> = live.iter().map(|index| self.close(&self.members[index], time, false)).collect();
                for (index, closing) in live.iter().zip(closing) {
                    self.members.entry(*index).and_modify(|member| member.closing = Some(closing));
                }
                !live.is_empty()
            }
            Action::Drop { member } | Action::Kill { member } => {
                if self.live_member(*member).is_none() {
                    return false;
                }
                let Some(Member { host, consumer, tasks, .. }) = self.members.remove(member) else { return false };
                if matches!(what, Action::Kill { .. }) {
                    self.network.kill(host);
                }
                self.oracle.forget(host);
                for task in tasks {
                    task.abort();
                    self.oracle.join(format_args!("host {host}"), task).await;
                }
                drop(consumer);
                true
            }
            Action::Seek { member, partition, by } => {
                let Some(found) = self.live_member(*member) else { return false };
                let partition = name(self.locate(*partition));
                let Some(position) = found.consumer.position(&partition) else { return false };
                let to = position.saturating_add_signed(*by).min(self.oracle.end(index_of(&partition)));
                if to < position {
                    crate::scene::allow_interrupted_replays(&found.consumer);
                }
                if found.consumer.seek(&partition, to).is_err() {
                    return false;
                }
                self.oracle.sought(found.host, index_of(&partition), position, to);
                true
            }
            Action::Pause { member, partition, ms } => {
                let Some(found) = self.live_member(*member) else { return false };
                let partition = name(self.locate(*partition));
                if found.consumer.pause(std::slice::from_ref(&partition)).is_err() {
                    return false;
                }
                self.lasts(*ms, End::Resume(*member, partition));
                true
            }
            Action::Ask { member } => {
                let Some(found) = self.live_member(*member) else { return false };
                let (consumer, oracle, host) = (Arc::clone(&found.consumer), Arc::clone(&self.oracle), found.host);
                let cluster = self.cluster.clone();
                let first = name(self.locate(0));
                let handlers = self.plan.members[*member].style == Style::Handlers;
                self.background_tasks.push(tokio::spawn(async move {
                    let time = Duration::from_secs(2);
                    let questions = async {
                        tokio::join!(
                            consumer.committed(&first, Some(time)),
                            consumer.lag(Some(time)),
                            consumer.describe_group(Some(time)),
                        )
                    };
                    oracle.within("queries end by their timeout", host, time, questions).await;
                    if handlers {
                        // While handlers run, `Commit::All` covers the records that they have finished.
                        let begun = oracle.begins_commit(host, Commit::All);
                        let commit = consumer.commit(Commit::All, Some(time));
                        let Some(result) = oracle.within("commits end by their timeout", host, time, commit).await
                        else {
                            return;
                        };
                        oracle.note(format_args!("host {host} commits all while handlers run: {result:?}"));
                        oracle.ended_commit(host, &cluster, &begun, &result);
                    }
                }));
                true
            }
            Action::Isolate { member, ms } => {
                let Some(host) = self.live_member(*member).map(|member| member.host) else { return false };
                let ports: Vec<u16> = (0..self.plan.brokers).map(|broker| self.port(broker)).collect();
                self.block(ports.into_iter().flat_map(|port| both.map(|way| (host, port, way))).collect(), *ms);
                true
            }
            Action::Unreachable { broker, ms } => {
                let port = self.port(*broker);
                let hosts: Vec<usize> = self.members.values().map(|member| member.host).collect();
                self.block(hosts.into_iter().flat_map(|host| both.map(|way| (host, port, way))).collect(), *ms);
                true
            }
            Action::Partition { member, broker, ms } => {
                let Some(host) = self.live_member(*member).map(|member| member.host) else { return false };
                let port = self.port(*broker);
                self.block(both.map(|way| (host, port, way)).to_vec(), *ms);
                true
            }
            Action::OneWay { member, broker, to_broker, ms } => {
                let Some(host) = self.live_member(*member).map(|member| member.host) else { return false };
                let way = if *to_broker { Direction::ToBroker } else { Direction::ToMember };
                let port = self.port(*broker);
                self.block(vec![(host, port, way)], *ms);
                true
            }
            Action::Reset { broker } => {
                let (port, draw) = (self.port(*broker), self.draw.clone());
                self.network.reset(|_, other| other == port && draw.one_in(2));
                true
            }
            Action::Slow { by_ms, ms } => {
                self.network.slow_down(Duration::from_millis(*by_ms));
                self.lasts(*ms, End::SpeedUp);
                true
            }
            Action::KillBroker { broker, ms } => self.kill_broker(*broker, *ms).await,
            Action::KillCoordinator { ms } => self.kill_broker(cluster.coordinator(GROUP), *ms).await,
            Action::RestartCluster { broker, ms } => {
                for other in 0..self.plan.brokers {
                    self.kill_broker(other, if other == *broker { 1_000 } else { *ms }).await;
                }
                true
            }
            Action::StopBroker { broker, ms } => {
                let done = cluster.stop_broker(*broker).await.is_ok();
                self.lasts(*ms, End::Restart(*broker));
                done
            }
            Action::PauseBroker { broker, ms } => {
                let done = cluster.pause_broker(*broker).is_ok();
                self.lasts(*ms, End::GoOn(*broker));
                done
            }
            Action::DelayBroker { broker, by_ms, ms } => {
                let done = cluster.delay(Some(*broker), Duration::from_millis(*by_ms)).is_ok();
                self.lasts(*ms, End::Undelay(*broker));
                done
            }
            Action::MoveCoordinator { broker } => cluster.move_coordinator(GROUP, *broker).is_ok(),
            Action::MoveLeader { partition, broker } => {
                let (topic, number) = self.locate(*partition);
                cluster.move_leader(topic, number, *broker).is_ok()
            }
            Action::Fail { command, times, error } => cluster.fail_next(command, *times, error).is_ok(),
            Action::FailReply { command, times, error } => cluster.fail_reply(command, *times, error).is_ok(),
            Action::LoseReply { command, times } => cluster.lose_reply(command, *times).is_ok(),
            Action::RepeatReply { command, times } => cluster.repeat_reply(command, *times).is_ok(),
            Action::Corrupt { command, times } => cluster.corrupt_next(command, *times).is_ok(),
            Action::Hold { command, ms } => {
                let hold = cluster.hold(command);
                self.lasts(*ms, End::Release(hold));
                true
            }
            Action::Expire { nth } => {
                let members = members_of(&cluster);
                let Some(member) = members.get(nth % members.len().max(1)) else { return false };
                cluster.expire_member(GROUP, member).is_ok()
            }
            Action::CloseStreams { reason } => cluster.close_streams(reason).is_ok(),
            Action::Freeze { broker } => cluster.freeze_connections(Some(*broker)).is_ok(),
            Action::Swap { one, other } => one != other && cluster.swap_addresses(*one, *other).is_ok(),
            Action::Advance { ms } => {
                cluster.advance(Duration::from_millis(*ms));
                true
            }
            Action::Start { .. } => false,
        }
    }
}
