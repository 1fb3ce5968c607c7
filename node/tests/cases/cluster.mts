/** Steps that control the cluster, produce records, and check the cluster's state. */

import { CursusError } from 'cursus-consumer'
import { TransactionalWriter } from 'cursus-consumer/testing'

import { eventually, equal, Mismatch, type Step, value, within } from './cases.mjs'
import type { CaseContext } from './context.mjs'

type Steps = Record<string, (context: CaseContext, step: Step) => Promise<void>>

/** Builds the next records of a partition, each with its position as its value. */
function records(topic: string, partition: number, first: number, count: number, size?: number) {
  return Array.from({ length: count }, (_, i) => ({
    key: String(first + i),
    value: value(topic, partition, first + i, size),
  }))
}

export const clusterSteps: Steps = {
  create_topic: ({ cluster }, { topic, partitions }) => cluster.createTopic(topic, partitions),
  delete_topic: ({ cluster }, { topic }) => cluster.deleteTopic(topic),
  async produce({ cluster }, { topic = 't', partition, count, key, value_size }) {
    const ends = await cluster.endOffsets(topic)
    // For an unknown topic, still call produce, so that it reports the error.
    for (const to of partition === undefined ? (ends.size === 0 ? [0] : ends.keys()) : [partition as number]) {
      const all = records(topic, to, Number(ends.get(to) ?? 0), count, value_size)
      if (key !== undefined) for (const record of all) record.key = key
      await cluster.produce(topic, all, to)
    }
  },
  delete_records: ({ cluster }, { topic = 't', partition, earliest }) =>
    cluster.deleteRecords(topic, partition, earliest),
  lose_tail: ({ cluster }, { topic = 't', partition, end }) => cluster.loseTail(topic, partition, end),
  async produce_bytes({ cluster }, step) {
    await cluster.produce('t', [{ key: Buffer.from(step.key), value: Buffer.from(step.value) }], 0)
  },
  damage_binary_records: ({ cluster }, { topic = 't', partition }) => cluster.damageBinaryRecords(topic, partition),
  stop_broker: ({ cluster }, { broker }) => cluster.stopBroker(broker),
  kill_broker: ({ cluster }, { broker }) => cluster.killBroker(broker),
  restart_broker: ({ cluster }, { broker }) => cluster.restartBroker(broker),
  pause_broker: ({ cluster }, { broker }) => cluster.pauseBroker(broker),
  resume_broker: ({ cluster }, { broker }) => cluster.resumeBroker(broker),
  advance: ({ cluster }, { by_ms }) => cluster.advance(by_ms),
  swap_addresses: ({ cluster }, { a, b }) => cluster.swapAddresses(a, b),
  freeze_connections: ({ cluster }, { broker }) => cluster.freezeConnections(broker),
  close_streams: ({ cluster }, { reason }) => cluster.closeStreams(reason),
  cut_connections: ({ cluster }, { broker }) => cluster.cutConnections(broker),
  async append_marker({ cluster }, { topic = 't', partition }) {
    await cluster.appendMarker(topic, partition)
  },
  async append_aborted({ cluster }, { topic = 't', partition, count }) {
    const first = Number((await cluster.endOffsets(topic)).get(partition) ?? 0)
    await cluster.appendAborted(topic, records(topic, partition, first, count), partition)
  },
  async transact(context, { id = 'writer', topic = 't', records: counts, abort = false, offsets_of, refused }) {
    const { cluster, writers, batches } = context
    const made = { brokers: cluster.brokers, transactionalId: id as string, timeoutMs: within({}) }
    const writer = writers.get(id) ?? new TransactionalWriter(made)
    writers.set(id, writer)
    const ends = await cluster.endOffsets(topic)
    await writer.begin()
    for (const [to, count] of Object.entries(counts as Record<string, number>)) {
      const partition = Number(to)
      for (const { key, value } of records(topic, partition, Number(ends.get(partition) ?? 0), count)) {
        await writer.publish(topic, value, { key, partition })
      }
    }
    if (abort) {
      await writer.abort()
      return
    }
    try {
      if (offsets_of !== undefined) {
        const batch = batches.get(offsets_of)!
        const metadata = batch.groupMetadata()
        if (metadata === undefined) throw new Mismatch('the batch has no group metadata')
        await writer.sendOffsets(metadata, batch.nextOffsets())
      }
      await writer.commit()
    } catch (error) {
      if (!(error instanceof CursusError) || refused === undefined) throw error
      for (const word of refused as string[]) {
        if (!error.message.includes(word)) throw new Mismatch(`the error lacks ${word}: ${error.message}`)
      }
      await writer.abort()
      return
    }
    if (refused !== undefined) throw new Mismatch('the transaction committed but should have failed')
  },
  async send(context, { text: given, broker = 0, says }) {
    // Substitute in reverse order, because `$a` is a prefix of `$ab`.
    const remembered = [...context.remembered].sort(([a], [b]) => (a < b ? 1 : -1))
    const text = remembered.reduce(
      (text, [name, found]) => text.replaceAll(`$${name}`, String(found)),
      context.substitute(given),
    )
    const reply = await context.cluster.send(broker, text)
    if (!reply.includes(says)) throw new Mismatch(`the reply to ${text} is ${reply}`)
  },
  move_coordinator: ({ cluster }, { group = 'g', broker }) => cluster.moveCoordinator(group, broker),
  move_leader: ({ cluster }, { topic = 't', partition, broker }) => cluster.moveLeader(topic, partition, broker),
  fail_next: (context, { command, times = 1, error }) =>
    context.cluster.failNext(command, times, context.substitute(error)),
  lose_reply: ({ cluster }, { command, times }) => cluster.loseReply(command, times),
  corrupt_next: ({ cluster }, { command, times }) => cluster.corruptNext(command, times),
  async hold({ cluster, holds }, { command, as }) {
    if (holds.has(as)) throw new Mismatch(`there is a hold ${as} already`)
    holds.set(as, await cluster.hold(command))
  },
  async held({ holds }, step) {
    await holds.get(step.hold)!.reached({ timeoutMs: within(step) })
  },
  async release({ holds }, { hold }) {
    await holds.get(hold)!.release()
    holds.delete(hold)
  },
  async expire_member(context, { consumer }) {
    const reader = context.reader(consumer)
    const { member } = reader.consumer.stats()
    if (member === undefined) throw new Mismatch(`${consumer} has not joined yet`)
    await context.cluster.expireMember(reader.group, member)
  },
  clear_requests: ({ cluster }) => cluster.clearRequests(),
  async group_committed({ cluster }, step) {
    const { group = 'g', topic = 't', offsets } = step
    await eventually(async () => {
      const committed = await cluster.committed(group, topic)
      const found = Object.keys(offsets as object).map((key) => {
        const offset = committed.get(Number(key))
        return [key, offset === undefined ? null : Number(offset)]
      })
      return equal(`the committed offset map of ${group}`, Object.fromEntries(found), offsets)
    }, within(step))
  },
  async group_members({ cluster }, step) {
    const { group = 'g', count } = step
    await eventually(async () => {
      const members = Object.keys((await cluster.group(group))?.members ?? {}).length
      return equal(`the count of members of group ${group}`, members, count)
    }, within(step))
  },
  async requests(context, step) {
    const { command, broker, says = '', is } = step
    // Validate the command name, because a misspelled one would always have a count of 0.
    await context.cluster.failNext(command, 0, '')
    await eventually(async () => {
      const all = (await context.cluster.requests()).filter(
        (request) =>
          request.command === command && request.broker === (broker ?? request.broker) && request.text.includes(says),
      )
      return context.check(`the count of ${command}`, all.length, is)
    }, within(step))
  },
}
