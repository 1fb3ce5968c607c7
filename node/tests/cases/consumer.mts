/** Consumer steps: poll, commit, seek, pause and close. */

import { type Batch, CursusError, RebalancingError } from 'cursus-consumer'

import {
  eventually,
  equal,
  fits,
  Mismatch,
  numbers,
  place,
  ranges,
  shown,
  type Step,
  POLL_TIMEOUT,
  within,
} from './cases.mjs'
import { type CaseContext, ScriptedRevocationError } from './context.mjs'

type Steps = Record<string, (context: CaseContext, step: Step) => Promise<void>>

/** Returns the argument of the step's commit. */
function commitArgument(context: CaseContext, { consumer, what }: Step): Step {
  if (what === 'all') return undefined
  if (what.offsets !== undefined) return what.offsets
  const batch = what === 'last' ? context.reader(consumer).last : context.batches.get(what.saved)
  if (batch === undefined) throw new Mismatch(`${consumer} has read nothing yet`)
  return batch
}

function failed(error: unknown, when: string): Error {
  return error instanceof CursusError
    ? new Mismatch(`poll failed ${when}: ${error.code}: ${error.message}`)
    : (error as Error)
}

export const consumerSteps: Steps = {
  create: (context, { consumer, error }) => context.outcome(error, () => context.reader(consumer)),
  start(context, step) {
    const { consumer } = context.reader(step.consumer)
    return context.outcome(step.error, () => consumer.start({ timeoutMs: within(step, 'timeout_ms') }))
  },
  /** Polls until exactly the expected offsets have arrived, in order. */
  async read(context, step) {
    const reader = context.reader(step.consumer)
    const missing = ranges(step.records)
    const deadline = performance.now() + within(step)
    reader.read = []
    while ([...missing.values()].some((offsets) => offsets.length > 0)) {
      const next = Array.from(missing, ([partition, offsets]) => `${partition}@${offsets[0]}`).join(', ')
      let batch: Batch
      try {
        batch = await reader.consumer.poll({ timeoutMs: Math.max(0, deadline - performance.now()) })
      } catch (error) {
        throw failed(error, `before ${next}`)
      }
      if (batch.length === 0) throw new Mismatch(`timed out waiting for ${next}`)
      for (const record of batch) {
        const isControl = ((step.control?.[record.partition] ?? []) as number[]).includes(Number(record.offset))
        if (record.isControl !== isControl) {
          throw new Mismatch(`${place(record)} is ${record.isControl ? 'a' : 'no'} control record`)
        }
        if (!isControl) reader.checkIntact(record)
        const expected = missing.get(record.partition)?.shift()
        if (expected === undefined) throw new Mismatch(`${place(record)} was not expected`)
        if (Number(record.offset) !== expected) throw new Mismatch(`${place(record)} arrived instead of ${expected}`)
      }
      if (step.ack) reader.consumer.ack(batch)
      reader.read.push(batch)
      reader.last = batch
    }
  },
  /** Polls the consumers round-robin, across rebalances, until the group has seen every expected record. */
  async read_together(context, step) {
    const readers = (step.consumers as string[]).map((name) => context.reader(name))
    const deadline = performance.now() + within(step)
    const wanted = [...ranges(step.records)].flatMap(([partition, offsets]) =>
      offsets.map((at) => `${readers[0]!.group} ${partition}@${at}`),
    )
    const following = new Map(readers.map((reader) => [reader, new Map<number, bigint>()]))
    for (;;) {
      const missing = wanted.filter((record) => !context.seen.has(record))
      if (missing.length === 0) return
      if (performance.now() >= deadline) {
        throw new Mismatch(`${missing.length} records are missing, the first is ${missing[0]}`)
      }
      for (const [reader, nextOf] of following) {
        try {
          const batch = await reader.consumer.poll({ timeoutMs: POLL_TIMEOUT })
          for (const record of batch) {
            reader.checkIntact(record)
            const expected = nextOf.get(record.partition) ?? record.offset
            if (record.offset !== expected) throw new Mismatch(`${place(record)} arrived instead of ${expected}`)
            nextOf.set(record.partition, record.offset + 1n)
          }
          if (batch.length === 0) continue
          reader.last = batch
          if (step.commit === true) await reader.consumer.commit(batch, { timeoutMs: within(step) })
          for (const record of batch) context.seen.add(`${reader.group} ${record.partition}@${record.offset}`)
        } catch (error) {
          // Uncommitted records are redelivered.
          if (!(error instanceof RebalancingError)) throw failed(error, 'while reading or committing')
          nextOf.clear()
        }
      }
    }
  },
  async poll_nothing(context, { consumer, timeout_ms: timeoutMs }) {
    const begun = performance.now()
    const batch = await context.reader(consumer).consumer.poll({ timeoutMs })
    const took = performance.now() - begun
    if (batch.length > 0) throw new Mismatch(`poll returned ${place(batch.at(0)!)}`)
    // Allow for the timer's resolution of one millisecond.
    if (took < timeoutMs - 1) throw new Mismatch(`poll ended after ${took} ms`)
  },
  async poll_until_error(context, step) {
    const reader = context.reader(step.consumer)
    const deadline = performance.now() + within(step)
    for (let left; (left = deadline - performance.now()) > 0;) {
      try {
        const batch = await reader.consumer.poll({ timeoutMs: left })
        if (batch.length > 0) reader.last = batch
      } catch (error) {
        if (!(error instanceof CursusError)) throw error
        context.checkError(step.error, error)
        return
      }
    }
    throw new Mismatch(`${step.error.code} did not occur`)
  },
  async commit(context, step) {
    const what = commitArgument(context, step)
    const { consumer } = context.reader(step.consumer)
    await context.outcome(step.error, () => consumer.commit(what, { timeoutMs: within(step, 'timeout_ms') }))
  },
  async commit_async(context, step) {
    const what = commitArgument(context, step)
    const { consumer } = context.reader(step.consumer)
    if (context.commits.has(step.as)) throw new Mismatch(`there is a commit ${step.as} already`)
    await context.outcome(step.error, () => {
      context.commits.set(step.as, consumer.commitAsync(what, { timeoutMs: step.timeout_ms }))
    })
  },
  async commit_outcome(context, step) {
    const pending = context.commits.get(step.commit)!
    context.commits.delete(step.commit)
    await eventually(() => (pending.done ? undefined : 'the commit did not complete in time'), within(step))
    await context.outcome(step.error, () => pending.result())
  },
  async ack(context, step) {
    const { consumer } = context.reader(step.consumer)
    const of = context.reader(step.of ?? step.consumer)
    if (step.records === undefined) {
      await context.outcome(step.error, () => {
        consumer.ack(of.last)
      })
      return
    }
    const read = of.read.flatMap((batch) => [...batch])
    for (const [partition, offsets] of Object.entries(step.records as Record<string, number[]>)) {
      for (const offset of offsets) {
        const record = read.find((record) => record.partition === Number(partition) && Number(record.offset) === offset)
        if (record === undefined) throw new Mismatch(`${partition}@${offset} was not in the last read`)
        await context.outcome(step.error, () => {
          consumer.ack(record)
        })
      }
    }
  },
  async assign(context, { consumer, partitions, error }) {
    await context.outcome(error, () => {
      context.reader(consumer).consumer.assign(partitions)
    })
  },
  async subscribe(context, { consumer, topics, pattern, error }) {
    await context.outcome(error, () => {
      const reader = context.reader(consumer).consumer
      if (pattern === undefined) reader.subscribe(topics)
      else reader.subscribePattern(pattern)
    })
  },
  async subscription(context, step) {
    const { consumer } = context.reader(step.consumer)
    await eventually(() => equal('the subscription', consumer.subscription(), step.is), within(step))
  },
  async seek(context, { consumer, partition, offset, error }) {
    await context.outcome(error, () => {
      context.reader(consumer).consumer.seek(partition, offset)
    })
  },
  seek_to_end(context, step) {
    const { consumer } = context.reader(step.consumer)
    return context.outcome(undefined, () => consumer.seekToEnd(step.partitions, { timeoutMs: within(step) }))
  },
  async pause(context, { consumer, partitions, error }) {
    await context.outcome(error, () => {
      context.reader(consumer).consumer.pause(partitions)
    })
  },
  async resume(context, { consumer, partitions, error }) {
    await context.outcome(error, () => {
      context.reader(consumer).consumer.resume(partitions)
    })
  },
  listen(context, step) {
    context.reader(step.consumer).listen(step, (steps) => context.runNested(steps))
    return Promise.resolve()
  },
  async end_callback(context, step) {
    const reader = context.reader(step.consumer)
    reader.mayContinue.resolve()
    await reader.hasRunSteps.promise
  },
  async poll_until_callback_error(context, step) {
    try {
      await context.reader(step.consumer).consumer.poll({ timeoutMs: within(step) })
    } catch (error) {
      if (error instanceof ScriptedRevocationError) return
      throw failed(error, "instead of reporting the listener's error")
    }
    throw new Mismatch("poll did not report the listener's error")
  },
  reached_end(context, step) {
    const problem = equal('reached_end', context.reader(step.consumer).consumer.reachedEnd, step.is)
    return problem === undefined ? Promise.resolve() : Promise.reject(new Mismatch(problem))
  },
  /** Polls until exactly the expected rebalance callbacks have run, in order. */
  async told(context, step) {
    const reader = context.reader(step.consumer)
    const expected = step.is as Record<string, Step>[]
    const deadline = performance.now() + within(step)
    for (;;) {
      const events = [...reader.events]
      const right = events.every(([change, partitions], i) => {
        const is = expected[i]?.[change]
        return is !== undefined && fits(is, { partitions, count: partitions.length })
      })
      if (right && events.length === expected.length) return
      const over = reader.consumer.state === 'closed' || performance.now() >= deadline
      if (events.length >= expected.length || over) {
        throw new Mismatch(`the rebalance events are ${JSON.stringify(events)}, expected ${JSON.stringify(expected)}`)
      }
      try {
        const batch = await reader.consumer.poll({ timeoutMs: POLL_TIMEOUT })
        if (batch.length > 0) throw new Mismatch(`poll returned ${place(batch.at(0)!)}`)
      } catch (error) {
        if (!(error instanceof RebalancingError)) throw failed(error, 'while waiting for events')
      }
    }
  },
  async close(context, { consumer: name, timeout_ms: timeoutMs = 10_000 }) {
    const { consumer } = context.reader(name)
    await consumer.close({ timeoutMs })
    if (consumer.state !== 'closed') throw new Mismatch(`it is ${consumer.state}`)
  },
  save(context, { consumer, as }) {
    const { last } = context.reader(consumer)
    if (last === undefined) throw new Mismatch(`${consumer} has read nothing yet`)
    context.batches.set(as, last)
    return Promise.resolve()
  },
  remember(context, { consumer, statistic, as }) {
    context.remembered.set(as, context.reader(consumer).statistic(statistic))
    return Promise.resolve()
  },
  async state(context, step) {
    const { consumer } = context.reader(step.consumer)
    await eventually(() => equal('the state', consumer.state, step.is), within(step))
  },
  async statistics(context, step) {
    const reader = context.reader(step.consumer)
    await eventually(() => context.check(step.name, reader.statistic(step.name, step.partition), step.is), within(step))
  },
  async metric(context, step) {
    const reader = context.reader(step.consumer)
    await eventually(() => context.check(step.name, reader.metric(step.name, step.partition), step.is), within(step))
  },
  async health(context, step) {
    await eventually(() => {
      const { live, ready, reason } = context.reader(step.consumer).consumer.health()
      return (
        context.check('the reason', reason, step.reason) ??
        equal('[live, ready]', [live, ready], [step.live, step.ready])
      )
    }, within(step))
  },
  async assignment(context, step) {
    const { consumer } = context.reader(step.consumer)
    await eventually(() => {
      const partitions = numbers(consumer.assignment())
      const right = fits(step.is, { partitions, count: partitions.length })
      return right ? undefined : `the assignment is ${shown(partitions)}, not ${JSON.stringify(step.is)}`
    }, within(step))
  },
  async position(context, step) {
    const { consumer } = context.reader(step.consumer)
    const probe = () => {
      const found = consumer.position(step.partition)
      return equal('the position', found === undefined ? null : Number(found), step.is)
    }
    await eventually(probe, within(step))
  },
  async committed(context, step) {
    const found = await context.reader(step.consumer).consumer.committed(step.partition, { timeoutMs: within(step) })
    const problem = equal('the committed offset', found === undefined ? null : Number(found), step.is)
    if (problem !== undefined) throw new Mismatch(problem)
  },
  async paused(context, step) {
    const { consumer } = context.reader(step.consumer)
    await eventually(() => equal('the paused set', numbers(consumer.paused()), step.is), within(step))
  },
}
