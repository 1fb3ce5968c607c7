/** Steps that command the cluster, write to it, and wait for what it has seen. */

import { CursusError } from 'cursus-consumer'
import { TransactionalWriter } from 'cursus-consumer/testing'

import { becomes, equal, Mistake, type Step, value, within } from './cases.mjs'
import type { World } from './world.mjs'

type Steps = Record<string, (world: World, step: Step) => Promise<void>>

/** Records from an offset on, each with its place as its value. */
function records(topic: string, partition: number, first: number, count: number, size?: number) {
  return Array.from({ length: count }, (_, i) => ({
    key: String(first + i),
    value: value(topic, partition, first + i, size),
  }))
}

export const clusterSteps: Steps = {
  create_topic: ({ cluster }, { topic, partitions }) => cluster.createTopic(topic, partitions),
  delete_topic: ({ cluster }, { topic }) => cluster.deleteTopic(topic),
  async produce({ cluster }, { topic = 't', partition, count, value_size }) {
    const ends = await cluster.endOffsets(topic)
    // A topic or partition that doesn't exist is reported by producing to it.
    for (const to of partition === undefined ? (ends.size === 0 ? [0] : ends.keys()) : [partition as number]) {
      await cluster.produce(topic, records(topic, to, Number(ends.get(to) ?? 0), count, value_size), to)
    }
  },
  delete_records: ({ cluster }, { topic = 't', partition, earliest }) =>
    cluster.deleteRecords(topic, partition, earliest),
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
  async transact(world, { id = 'writer', topic = 't', records: counts, abort = false, offsets_of, refused }) {
    const { cluster, writers, batches } = world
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
        if (metadata === undefined) throw new Mistake('the batch is of no member')
        await writer.sendOffsets(metadata, batch.nextOffsets())
      }
      await writer.commit()
    } catch (error) {
      if (!(error instanceof CursusError) || refused === undefined) throw error
      for (const word of refused as string[]) {
        if (!error.message.includes(word)) throw new Mistake(`the refusal doesn't say ${word}: ${error.message}`)
      }
      await writer.abort()
      return
    }
    if (refused !== undefined) throw new Mistake('it was committed, and should have been refused')
  },
  async send(world, { text: given, broker = 0, says }) {
    // From the last one: `$a` is also how `$ab` begins.
    const remembered = [...world.remembered].sort(([a], [b]) => (a < b ? 1 : -1))
    const text = remembered.reduce(
      (text, [name, found]) => text.replaceAll(`$${name}`, String(found)),
      world.filledIn(given),
    )
    const reply = await world.cluster.send(broker, text)
    if (!reply.includes(says)) throw new Mistake(`the reply to ${text} is ${reply}`)
  },
  move_coordinator: ({ cluster }, { group = 'g', broker }) => cluster.moveCoordinator(group, broker),
  move_leader: ({ cluster }, { topic = 't', partition, broker }) => cluster.moveLeader(topic, partition, broker),
  fail_next: (world, { command, times = 1, error }) => world.cluster.failNext(command, times, world.filledIn(error)),
  lose_reply: ({ cluster }, { command, times }) => cluster.loseReply(command, times),
  corrupt_next: ({ cluster }, { command, times }) => cluster.corruptNext(command, times),
  async hold({ cluster, holds }, { command, as }) {
    if (holds.has(as)) throw new Mistake(`there is a hold ${as} already`)
    holds.set(as, await cluster.hold(command))
  },
  async held({ holds }, step) {
    await holds.get(step.hold)!.reached({ timeoutMs: within(step) })
  },
  async release({ holds }, { hold }) {
    await holds.get(hold)!.release()
    holds.delete(hold)
  },
  async expire_member(world, { consumer }) {
    const reader = world.reader(consumer)
    const { member } = reader.consumer.stats()
    if (member === undefined) throw new Mistake(`${consumer} is no member yet`)
    await world.cluster.expireMember(reader.group, member)
  },
  clear_requests: ({ cluster }) => cluster.clearRequests(),
  async group_committed({ cluster }, step) {
    const { group = 'g', topic = 't', offsets } = step
    await becomes(async () => {
      const committed = await cluster.committed(group, topic)
      const found = Object.keys(offsets as object).map((key) => {
        const offset = committed.get(Number(key))
        return [key, offset === undefined ? null : Number(offset)]
      })
      return equal(`what group ${group} has committed`, Object.fromEntries(found), offsets)
    }, within(step))
  },
  async group_members({ cluster }, step) {
    const { group = 'g', count } = step
    await becomes(async () => {
      const members = Object.keys((await cluster.group(group))?.members ?? {}).length
      return equal(`the count of members of group ${group}`, members, count)
    }, within(step))
  },
  async requests(world, step) {
    const { command, broker, says = '', is } = step
    // A word that is no command's name would never be counted.
    await world.cluster.failNext(command, 0, '')
    await becomes(async () => {
      const all = (await world.cluster.requests()).filter(
        (request) =>
          request.command === command && request.broker === (broker ?? request.broker) && request.text.includes(says),
      )
      return world.check(`the count of ${command}`, all.length, is)
    }, within(step))
  },
}
