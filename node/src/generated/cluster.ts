/**
 * The embedded cluster's commands. Generated from the core's tables by `make generate`. Do not edit.
 *
 * @module
 */

import { withJson } from '../base/json.js'

/** Methods for the cluster's control commands. */
export abstract class ClusterCommands {
  /** @internal */
  abstract _call(command: string, args: Record<string, unknown>): Promise<unknown>

  /** Whether a broker exists and is running, paused or not. */
  async isRunning(broker: number): Promise<boolean> {
    return (await this._call('is_running', { broker })) as boolean
  }

  /** Whether a broker is paused. */
  async isPaused(broker: number): Promise<boolean> {
    return (await this._call('is_paused', { broker })) as boolean
  }

  /** How often a Wire v2 leader has asked another broker for a committed offset. */
  async remoteOffsetLookups(): Promise<number> {
    return (await this._call('remote_offset_lookups', {})) as number
  }

  /** How many connections a broker has. */
  async connections(broker: number): Promise<number> {
    return (await this._call('connections', { broker })) as number
  }

  /** Stops a broker as SIGTERM does: requests in progress finish first. */
  async stopBroker(broker: number): Promise<void> {
    await this._call('stop_broker', { broker })
  }

  /** Kills a broker: connections are cut, replies in flight are lost. */
  async killBroker(broker: number): Promise<void> {
    await this._call('kill_broker', { broker })
  }

  /** Restarts a broker on its previous port. */
  async restartBroker(broker: number): Promise<void> {
    await this._call('restart_broker', { broker })
  }

  /** Pauses a broker as SIGSTOP does: connecting succeeds, but the broker does no work. */
  async pauseBroker(broker: number): Promise<void> {
    await this._call('pause_broker', { broker })
  }

  /** Resumes a paused broker. */
  async resumeBroker(broker: number): Promise<void> {
    await this._call('resume_broker', { broker })
  }

  /** Cuts a broker of a Wire v2 cluster off from its peers, but not from clients, until it restarts. */
  async cutOffBroker(broker: number): Promise<void> {
    await this._call('cut_off_broker', { broker })
  }

  /** Advances the brokers' clock. Member expiry and leader elections are complete when it returns. */
  async advance(byMs: number): Promise<void> {
    await this._call('advance', { by_ms: byMs })
  }

  /** Delays every reply of one broker, or of all, keeping their order. A delay of 0 turns this off. */
  async delay(delayMs: number, broker?: number): Promise<void> {
    await this._call('delay', { delay_ms: delayMs, broker })
  }

  /** Makes streams wait after each frame of records; real brokers wait up to 100 ms. 0 turns this off. */
  async paceStreams(intervalMs: number): Promise<void> {
    await this._call('pace_streams', { interval_ms: intervalMs })
  }

  /** Cuts all connections of one broker, or of all, at once; new ones are accepted. */
  async cutConnections(broker?: number): Promise<void> {
    await this._call('cut_connections', { broker })
  }

  /** Requires TLS on new connections, and writes `ca.pem`, `client.pem` and `client.key` to the folder. */
  async useTls(folder: string, certificate?: string, clients?: string): Promise<void> {
    await this._call('use_tls', { folder, certificate, clients })
  }

  /** Turns on authentication, and adds a principal or replaces its token. */
  async setUser(principal: string, token: string, permissions?: string): Promise<void> {
    await this._call('set_user', { principal, token, permissions })
  }

  /** Removes a principal. Its further requests are rejected. */
  async removeUser(principal: string): Promise<void> {
    await this._call('remove_user', { principal })
  }

  /** Sets the comma-separated readers and writers of a topic; `*` is any authenticated principal. */
  async restrictTopic(topic: string, readers: string, writers: string): Promise<void> {
    await this._call('restrict_topic', { topic, readers, writers })
  }

  /** Requires requests to be compressed with `none`, `gzip`, `snappy` or `lz4`. No effect on Wire v2. */
  async useCompression(compression: string): Promise<void> {
    await this._call('use_compression', { compression })
  }

  /** Ends all open streams with this reason, such as `timeout`, `stopped` or `error`. */
  async closeStreams(reason: string): Promise<void> {
    await this._call('close_streams', { reason })
  }

  /** Leaves the existing connections of one broker, or of all, open but unresponsive; new ones work. */
  async freezeConnections(broker?: number): Promise<void> {
    await this._call('freeze_connections', { broker })
  }

  /** Sets a broker's advertised `host:port`, or resets it to the listen address. */
  async advertise(broker: number, address?: string): Promise<void> {
    await this._call('advertise', { broker, address })
  }

  /** Swaps the listen addresses of two brokers and cuts their connections. */
  async swapAddresses(a: number, b: number): Promise<void> {
    await this._call('swap_addresses', { a, b })
  }

  /** Creates a topic, or adds partitions to an existing one. */
  async createTopic(name: string, partitions: number): Promise<void> {
    await this._call('create_topic', { name, partitions })
  }

  /** Deletes a topic with its records. Its groups are kept on Wire v1 and deleted on Wire v2. */
  async deleteTopic(name: string): Promise<void> {
    await this._call('delete_topic', { name })
  }

  /** Empties a topic and deletes its groups. Offsets restart at 0. */
  async truncateTopic(name: string): Promise<void> {
    await this._call('truncate_topic', { name })
  }

  /** Appends a record with the key and optional fields in `fields`, a JSON object as text. Returns the end offset. */
  async produceRecord(topic: string, partition: number, value: string, fields: string): Promise<bigint> {
    return BigInt((await this._call('produce_record', { topic, partition, value, fields })) as number)
  }

  /** Appends a transaction's control record, which `read_committed` consumers skip. Returns the end offset. */
  async appendMarker(topic: string, partition: number): Promise<bigint> {
    return BigInt((await this._call('append_marker', { topic, partition })) as number)
  }

  /** Appends `count` records of `value_size` bytes, round-robin over the partitions, with keys from `0` up. */
  async fill(topic: string, count: number | bigint, valueSize: number): Promise<void> {
    await this._call('fill', { topic, count, value_size: valueSize })
  }

  /** Deletes the records of a partition below `earliest`, as retention does. */
  async deleteRecords(topic: string, partition: number, earliest: number | bigint): Promise<void> {
    await this._call('delete_records', { topic, partition, earliest })
  }

  /** Removes each of a partition's records whose key a later record has, as compaction does. */
  async compact(topic: string, partition: number): Promise<void> {
    await this._call('compact', { topic, partition })
  }

  /** Replaces each byte of a partition's records that is not UTF-8 with U+FFFD, as real followers do. */
  async damageBinaryRecords(topic: string, partition: number): Promise<void> {
    await this._call('damage_binary_records', { topic, partition })
  }

  /** Keeps a partition's high watermark from passing `offset`, until another call raises that. */
  async holdWatermark(topic: string, partition: number, offset: number | bigint): Promise<void> {
    await this._call('hold_watermark', { topic, partition, offset })
  }

  /** Removes a partition's records from offset `end` on and cuts all connections, as a crash does. */
  async loseTail(topic: string, partition: number, end: number | bigint): Promise<void> {
    await this._call('lose_tail', { topic, partition, end })
  }

  /** The end offset of each partition; empty if the topic does not exist. */
  async endOffsets(topic: string): Promise<Map<number, bigint>> {
    return offsets(await this._call('end_offsets', { topic }))
  }

  /** Makes another broker a partition's leader and increments the leader epoch. */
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

  /** Fails the write of a cooperative group's next membership change. `outcome` says whether the change is `lost` or `stored` despite the error. */
  async failMembershipWrite(group: string, outcome?: string): Promise<void> {
    await this._call('fail_membership_write', { group, outcome })
  }

  /** A group's committed offsets in a topic, by partition. */
  async committed(group: string, topic: string): Promise<Map<number, bigint>> {
    return offsets(await this._call('committed', { group, topic }))
  }

  /** Answers the next `times` requests of a command with this error, without executing them. */
  async failNext(command: string, times: number, error: string): Promise<void> {
    await this._call('fail_next', { command, times, error })
  }

  /** Executes the next `times` requests of a command, but answers with this error. */
  async failReply(command: string, times: number, error: string): Promise<void> {
    await this._call('fail_reply', { command, times, error })
  }

  /** Executes the next `times` requests of a command and cuts the connection instead of replying. */
  async loseReply(command: string, times = 1): Promise<void> {
    await this._call('lose_reply', { command, times })
  }

  /** Executes the next `times` requests of a command and corrupts the replies. */
  async corruptNext(command: string, times = 1): Promise<void> {
    await this._call('corrupt_next', { command, times })
  }

  /** Executes the next `times` requests of a command and sends each reply twice. */
  async repeatReply(command: string, times = 1): Promise<void> {
    await this._call('repeat_reply', { command, times })
  }

  /** Cancels all injected request and write faults that are still pending. Does not undo `hold`. */
  async clearFaults(): Promise<void> {
    await this._call('clear_faults', {})
  }

  /** Clears the request log. */
  async clearRequests(): Promise<void> {
    await this._call('clear_requests', {})
  }

  /** Waits until the request log has at least `count` requests of a command. */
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

  /** Stops all brokers and the control port. A `cursus-embedded` process then exits. */
  async stop(): Promise<void> {
    await this._call('stop', {})
  }
}

function offsets(result: unknown): Map<number, bigint> {
  const entries = Object.entries(result as Record<string, number>)
  return withJson(new Map(entries.map(([partition, offset]) => [Number(partition), BigInt(offset)])))
}
