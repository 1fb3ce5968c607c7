/** Handler steps: run, stop and dead_letters. */

import assert from 'node:assert/strict'
import { once } from 'node:events'

import {
  Batch,
  type HandlerContext,
  HandlerFailedError,
  PermanentError,
  type Record as Read,
  RetryAfterError,
  UnavailableError,
} from 'cursus-consumer'

import { camel, POLL_TIMEOUT, ranges, type Step, value, within } from './cases.mjs'
import type { CaseContext } from './context.mjs'

type Item = Read<unknown, unknown> | Batch<unknown, unknown>

const recordsOf = (item: Item) => (item instanceof Batch ? [...item] : [item])
const firstOffset = (item: Item) => Number(recordsOf(item)[0]!.offset)

function scriptedFailure({ retry_after_ms: delayMs, permanent }: Step): Error {
  if (delayMs !== undefined) return new RetryAfterError(delayMs, 'scripted failure')
  return new (permanent ? PermanentError : Error)('scripted failure')
}

export const handlerSteps: Record<string, (context: CaseContext, step: Step) => Promise<void>> = {
  async stop(context, { consumer, timeout_ms: timeoutMs }) {
    context.reader(consumer).consumer.stop({ timeoutMs })
  },
  async produce_record({ cluster }, step) {
    await cluster.produceRecord(step.topic ?? 't', 0, step.value, JSON.stringify(step.fields))
  },
  async dead_letter(context, step) {
    const batch = await context.reader(step.consumer).consumer.poll({ timeoutMs: within(step) })
    assert.equal(batch.length, 1)
    const letter = batch.at(0)!.deadLetter()
    assert.equal(letter === undefined, step.is === null)
    if (letter === undefined) return
    const fields: Record<string, unknown> = {
      ...batch.at(0)!.details(),
      ...letter,
      hasTime: letter.time !== undefined,
      metadata: letter.metadata?.toString(),
      value: letter.original.value.toString(),
      keyBytes: [...letter.original.keyBytes],
      valueBytes: [...letter.original.valueBytes],
      producerId: letter.original.details().producerId,
    }
    const plain = (field: unknown) => (typeof field === 'bigint' ? Number(field) : (field ?? null))
    const found = Object.keys(step.is).map((name) => [name, plain(fields[camel(name)])])
    assert.deepEqual(Object.fromEntries(found), step.is)
  },
  async dead_letters(context, step) {
    const { consumer } = context.reader(step.consumer)
    const deadline = performance.now() + within(step)
    const found: [number, number, number][] = []
    while (found.length < step.is.length && performance.now() < deadline) {
      for (const letter of await consumer.poll({ timeoutMs: POLL_TIMEOUT })) {
        const { topic, group, partition, offset, attempts, cause } = JSON.parse(String(letter.details().metadata))
        assert.deepEqual(
          [`${letter.key}`, `${letter.value}`, topic, group],
          [`${offset}`, value('t', partition, offset), 't', 'g'],
        )
        assert.ok(cause.includes(step.cause), `the cause ${cause} does not say ${step.cause}`)
        found.push([partition, offset, attempts])
      }
    }
    found.sort((a, b) => a[0] - b[0] || a[1] - b[1] || a[2] - b[2])
    assert.deepEqual(found, step.is)
  },
  /** Runs a scripted handler until the run ends. */
  async run(context, step) {
    const reader = context.reader(step.consumer)
    const { consumer } = reader
    const [handled, reported, sizes] = [new Map<number, number[]>(), [] as number[], [] as number[]]
    const stopIfDone = () => {
      if (sizes.length + reported.length === step.stop_after) consumer.stop({ timeoutMs: step.stop_timeout_ms })
    }
    const during = new Map(Object.entries((step.during ?? {}) as Record<string, Step[]>))
    const unfinished = new Set(during.keys())
    const problems: unknown[] = []
    const calls = new Map<string, number>()
    const handler = async (item: Item, { signal, waitedMs }: HandlerContext) => {
      const first = `${recordsOf(item)[0]!.partition}@${firstOffset(item)}`
      const call = (calls.get(first) ?? 0) + 1
      calls.set(first, call)
      const place = call === 1 ? first : `${first}#${call}`
      const steps = during.get(place)
      if (steps !== undefined) {
        reader.last = item
        await context.runNested(steps).catch((problem: unknown) => {
          problems.push(problem)
          consumer.stop({ timeoutMs: 0 })
        })
        unfinished.delete(place)
      }
      if (step.hang?.includes(firstOffset(item))) {
        await once(signal, 'abort')
        return
      }
      if (call <= (step.unavailable?.[firstOffset(item)] ?? 0)) {
        if (waitedMs! >= (step.give_up_after_ms ?? Infinity)) throw new PermanentError('scripted failure')
        throw new UnavailableError('scripted outage', { delayMs: step.unavailable_delay_ms })
      }
      const isPoisoned = recordsOf(item).some(({ offset }) => step.poison?.includes(Number(offset)))
      if (isPoisoned || call <= (step.fail?.[firstOffset(item)] ?? 0)) throw scriptedFailure(step)
      for (const { partition, offset } of recordsOf(item)) {
        if (!handled.has(partition)) handled.set(partition, [])
        handled.get(partition)!.push(Number(offset))
      }
      sizes.push(recordsOf(item).length)
      stopIfDone()
    }
    const onFailure = (item: Item) => {
      reported.push(firstOffset(item))
      stopIfDone()
      if (step.callback_fails) throw new Error('scripted callback failure')
    }
    const given = Object.entries(step.options ?? {}).map(([name, option]) => [camel(name), option])
    const options = {
      ...Object.fromEntries(given),
      onFailure: step.reported && onFailure,
      unavailableOn: step.unavailable_on ? () => true : undefined,
      permanentOn: step.permanent_on ? () => true : undefined,
    }
    const batching = { maxRecords: step.max_records, maxWaitMs: step.max_wait_ms }
    const start = performance.now()
    let failed: number[] | undefined
    await context.outcome(step.error, async () => {
      try {
        if (step.max_records === undefined) await consumer.run(handler, options)
        else await consumer.runBatches(handler, { ...options, ...batching })
      } catch (error) {
        if (!(error instanceof HandlerFailedError)) throw error
        reader.last = error.record ?? error.batch
        failed = [firstOffset(error.record ?? error.batch!), error.attempts]
      }
    })
    if (problems.length > 0) throw problems[0]
    const duration = performance.now() - start
    assert.ok(duration >= (step.min_duration_ms ?? 0), `the run took only ${duration} ms`)
    assert.deepEqual([...unfinished], [], 'these entries of during did not complete')
    const expected = ranges(step.handled ?? {})
    if (step.options?.ordering !== undefined) {
      for (const offsets of [...handled.values(), ...expected.values()]) offsets.sort((a, b) => a - b)
    }
    assert.deepEqual(
      { failed, handled, reported },
      { failed: step.failed, handled: expected, reported: step.reported ?? [] },
    )
    if (step.sizes !== undefined) assert.deepEqual(sizes, step.sizes)
  },
}
