/** Steps for offset and group queries. */

import type { TopicPartition } from 'cursus-consumer'

import { eventually, byNumber, equal, Mismatch, numbers, type Step, within } from './cases.mjs'
import type { CaseContext } from './context.mjs'

type Steps = Record<string, (context: CaseContext, step: Step) => Promise<void>>

/** Checks a query's result or its error. */
async function answer<T>(
  context: CaseContext,
  step: Step,
  ask: () => T | Promise<T>,
  compare: (found: T) => string | undefined,
): Promise<void> {
  await context.outcome(step.error, async () => {
    const problem = compare(await ask())
    if (problem !== undefined) throw new Mismatch(problem)
  })
}

type Offsets = ReadonlyMap<TopicPartition, bigint>

const offsets = (context: CaseContext, step: Step, ask: () => Promise<Offsets>) =>
  answer(context, step, ask, (found) => equal('it', byNumber(found), step.is))

/** Converts an optional offset to JSON. */
const plain = (offset: bigint | undefined) => (offset === undefined ? null : Number(offset))

export const querySteps: Steps = {
  begin_offsets(context, step) {
    const { consumer } = context.reader(step.consumer)
    return offsets(context, step, () =>
      consumer.beginOffsets(step.partitions, { timeoutMs: within(step, 'timeout_ms') }),
    )
  },
  end_offsets(context, step) {
    const { consumer } = context.reader(step.consumer)
    return offsets(context, step, () => consumer.endOffsets(step.partitions, { timeoutMs: within(step, 'timeout_ms') }))
  },
  lag(context, step) {
    const { consumer } = context.reader(step.consumer)
    return offsets(context, step, () => consumer.lag({ timeoutMs: within(step, 'timeout_ms') }))
  },
  describe_group(context, step) {
    const { consumer } = context.reader(step.consumer)
    const ask = () => consumer.describeGroup({ timeoutMs: within(step, 'timeout_ms') })
    return answer(context, step, ask, (group) => {
      const read = numbers(group.members.flatMap((member) => member.partitions))
      const partitions = [...group.partitions]
      const owned = numbers(partitions.filter(([, events]) => events.member !== undefined).map(([where]) => where))
      if (`${read}` !== `${owned}`) return `members read ${read}, and ${owned} have an owner`
      const found: Record<string, unknown> = {
        state: group.state,
        members: group.members.length,
        read,
        committed: Object.fromEntries(partitions.map(([where, events]) => [where.partition, plain(events.committed)])),
        lag: Object.fromEntries(partitions.map(([where, events]) => [where.partition, plain(events.lag)])),
      }
      const wanted = Object.keys(step.is as object).map((what) => [what, found[what]])
      return equal('the group', Object.fromEntries(wanted), step.is)
    })
  },
  group_metadata(context, step) {
    const { consumer } = context.reader(step.consumer)
    const ask = () =>
      step.saved === undefined ? consumer.groupMetadata() : context.batches.get(step.saved)!.groupMetadata()
    return answer(context, step, ask, (found) => {
      if (found === undefined) return 'the batch has no group metadata'
      const checks = Object.entries(step.is as object)
      return checks
        .map(([field, check]) => context.check(field, (found as Step)[field], check))
        .find((it) => it !== undefined)
    })
  },
  async fatal_error(context, step) {
    const { consumer } = context.reader(step.consumer)
    await eventually(() => equal('the fatal error', consumer.fatalError?.code ?? null, step.is), within(step))
  },
}
