/**
 * The embedded cluster's commands. Generated from the core's tables by `make generate`: change those instead.
 *
 * @module
 */

import { withJson } from './json.js'

/** The commands that the cluster's control port has too. */
export abstract class ClusterCommands {
  /** @internal */
  abstract _call(command: string, given: Record<string, unknown>): Promise<unknown>

  /** Whether a broker runs, paused or not. */
  async isRunning(broker: number): Promise<boolean> {
    return (await this._call('is_running', { broker })) as boolean
  }

  /** Whether a broker is paused. */
  async isPaused(broker: number): Promise<boolean> {
    return (await this._call('is_paused', { broker })) as boolean
  }

  /** How many connections a broker has. */
  async connections(broker: number): Promise<number> {
    return (await this._call('connections', { broker })) as number
  }

  /** Stops a broker as SIGTERM does: what its connections are at is finished. */
  async stopBroker(broker: number): Promise<void> {
    await this._call('stop_broker', { broker })
  }

  /** Kills a broker: connections are cut, replies in flight are lost. */
  async killBroker(broker: number): Promise<void> {
    await this._call('kill_broker', { broker })
  }

  /** Starts a broker again, on the port it had. */
  async restartBroker(broker: number): Promise<void> {
    await this._call('restart_broker', { broker })
  }

  /** Pauses a broker as SIGSTOP does: nothing in it moves, and it can still be connected to. */
  async pauseBroker(broker: number): Promise<void> {
    await this._call('pause_broker', { broker })
  }

  /** Lets a paused broker go on where it was. */
  async resumeBroker(broker: number): Promise<void> {
    await this._call('resume_broker', { broker })
  }

  /** Puts only the brokers' clock forward; once it returns, members have expired and leaders are elected. */
  async advance(byMs: number): Promise<void> {
    await this._call('advance', { by_ms: byMs })
  }

  /** Writes every reply of one broker, or of all, this much later, in order, until set to 0. */
  async delay(delayMs: number, broker?: number): Promise<void> {
    await this._call('delay', { delay_ms: delayMs, broker })
  }

  /** Cuts all connections of one broker, or of all, at once; new ones are accepted. */
  async cutConnections(broker?: number): Promise<void> {
    await this._call('cut_connections', { broker })
  }

  /** Has new connections speak TLS, and writes `ca.pem`, `client.pem` and `client.key` to the folder. */
  async useTls(folder: string, certificate?: string, clients?: string): Promise<void> {
    await this._call('use_tls', { folder, certificate, clients })
  }

  /** Has the brokers ask who is there, and know this principal by this token from now on. */
  async setUser(principal: string, token: string, permissions?: string): Promise<void> {
    await this._call('set_user', { principal, token, permissions })
  }

  /** Has the brokers forget somebody, who is refused from then on. */
  async removeUser(principal: string): Promise<void> {
    await this._call('remove_user', { principal })
  }

  /** Lets only these principals read a topic, and only those write to it; `*` is all whom brokers know. */
  async restrictTopic(topic: string, readers: string, writers: string): Promise<void> {
    await this._call('restrict_topic', { topic, readers, writers })
  }

  /** Has the brokers take only requests compressed as `none`, `gzip`, `snappy` or `lz4`. */
  async useCompression(compression: string): Promise<void> {
    await this._call('use_compression', { compression })
  }

  /** Ends all open streams with a control frame of this reason, as `timeout`, `stopped` or `error`. */
  async closeStreams(reason: string): Promise<void> {
    await this._call('close_streams', { reason })
  }

  /** Silences all connections of one broker, or of all, for ever, without closing them; new ones work. */
  async freezeConnections(broker?: number): Promise<void> {
    await this._call('freeze_connections', { broker })
  }

  /** Lets brokers name this `host:port` for a broker; without one, where it listens again. */
  async advertise(broker: number, address?: string): Promise<void> {
    await this._call('advertise', { broker, address })
  }

  /** Lets two brokers listen where the other did; their connections are cut. */
  async swapAddresses(a: number, b: number): Promise<void> {
    await this._call('swap_addresses', { a, b })
  }

  /** Makes a topic, or gives an existing one more partitions. */
  async createTopic(name: string, partitions: number): Promise<void> {
    await this._call('create_topic', { name, partitions })
  }

  /** Deletes a topic with its records; groups keep their members and offsets. */
  async deleteTopic(name: string): Promise<void> {
    await this._call('delete_topic', { name })
  }

  /** Writes a transaction's control record, which committed readers don't see; the offset behind it. */
  async appendMarker(topic: string, partition: number): Promise<bigint> {
    return BigInt((await this._call('append_marker', { topic, partition })) as number)
  }

  /** Writes `count` records of `value_size` bytes, dealt out over all partitions in turn; keys from `0` on. */
  async fill(topic: string, count: number | bigint, valueSize: number): Promise<void> {
    await this._call('fill', { topic, count, value_size: valueSize })
  }

  /** Forgets the records of a partition below `earliest`, as retention does. */
  async deleteRecords(topic: string, partition: number, earliest: number | bigint): Promise<void> {
    await this._call('delete_records', { topic, partition, earliest })
  }

  /** The offset behind the last record by partition; empty where there is no such topic. */
  async endOffsets(topic: string): Promise<Map<number, bigint>> {
    return offsets(await this._call('end_offsets', { topic }))
  }

  /** Makes another broker a partition's leader, under the next epoch. */
  async moveLeader(topic: string, partition: number, broker: number): Promise<void> {
    await this._call('move_leader', { topic, partition, broker })
  }

  /** The broker that leads a partition, running or not. */
  async leader(topic: string, partition: number): Promise<number> {
    return (await this._call('leader', { topic, partition })) as number
  }

  /** Makes another broker a group's coordinator. */
  async moveCoordinator(group: string, broker: number): Promise<void> {
    await this._call('move_coordinator', { group, broker })
  }

  /** The broker that coordinates a group, running or not. */
  async coordinator(group: string): Promise<number> {
    return (await this._call('coordinator', { group })) as number
  }

  /** Expires a member now, as if its session had ended. */
  async expireMember(group: string, member: string): Promise<void> {
    await this._call('expire_member', { group, member })
  }

  /** What a group has committed in a topic: the next offset to read by partition. */
  async committed(group: string, topic: string): Promise<Map<number, bigint>> {
    return offsets(await this._call('committed', { group, topic }))
  }

  /** Answers the next `times` of a command with `ERROR: ` and this text instead of carrying them out. */
  async failNext(command: string, times: number, error: string): Promise<void> {
    await this._call('fail_next', { command, times, error })
  }

  /** Carries out the next `times` of a command and answers with `ERROR: ` and this text all the same. */
  async failReply(command: string, times: number, error: string): Promise<void> {
    await this._call('fail_reply', { command, times, error })
  }

  /** Carries out the next `times` of a command and cuts the connection instead of replying. */
  async loseReply(command: string, times = 1): Promise<void> {
    await this._call('lose_reply', { command, times })
  }

  /** Carries out the next `times` of a command and damages the replies. */
  async corruptNext(command: string, times = 1): Promise<void> {
    await this._call('corrupt_next', { command, times })
  }

  /** Carries out the next `times` of a command and sends each reply twice. */
  async repeatReply(command: string, times = 1): Promise<void> {
    await this._call('repeat_reply', { command, times })
  }

  /** Takes back what is yet to happen to commands; holds stay. */
  async clearFaults(): Promise<void> {
    await this._call('clear_faults', {})
  }

  /** Forgets the requests so far. */
  async clearRequests(): Promise<void> {
    await this._call('clear_requests', {})
  }

  /** Waits until at least `count` requests of a command are among those that `requests` gives. */
  async waitForRequests(command: string, count: number, timeoutMs = 10000): Promise<void> {
    await this._call('wait_for_requests', { command, count, timeout_ms: timeoutMs })
  }

  /** Waits until a group has committed at least this offset. */
  async waitForCommitted(group: string, topic: string, partition: number, offset: number | bigint, timeoutMs = 10000): Promise<void> {
    await this._call('wait_for_committed', { group, topic, partition, offset, timeout_ms: timeoutMs })
  }

  /** Waits until a partition's end is at least at this offset. */
  async waitForEndOffset(topic: string, partition: number, offset: number | bigint, timeoutMs = 10000): Promise<void> {
    await this._call('wait_for_end_offset', { topic, partition, offset, timeout_ms: timeoutMs })
  }

  /** Waits until a group has exactly this many members. */
  async waitForMembers(group: string, count: number, timeoutMs = 10000): Promise<void> {
    await this._call('wait_for_members', { group, count, timeout_ms: timeoutMs })
  }

  /** Waits until a group is at least at this generation. */
  async waitForGeneration(group: string, generation: number | bigint, timeoutMs = 10000): Promise<void> {
    await this._call('wait_for_generation', { group, generation, timeout_ms: timeoutMs })
  }

  /** Waits until this broker leads a partition. */
  async waitForLeader(topic: string, partition: number, broker: number, timeoutMs = 10000): Promise<void> {
    await this._call('wait_for_leader', { topic, partition, broker, timeout_ms: timeoutMs })
  }

  /** Waits until a broker has exactly this many connections. */
  async waitForConnections(broker: number, count: number, timeoutMs = 10000): Promise<void> {
    await this._call('wait_for_connections', { broker, count, timeout_ms: timeoutMs })
  }

  /** Ends all brokers, and the control port with them; the binary ends too. */
  async stop(): Promise<void> {
    await this._call('stop', {})
  }
}

function offsets(answer: unknown): Map<number, bigint> {
  const entries = Object.entries(answer as Record<string, number>)
  return withJson(new Map(entries.map(([partition, offset]) => [Number(partition), BigInt(offset)])))
}
