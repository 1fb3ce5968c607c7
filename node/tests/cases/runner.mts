/** Runs a case, step by step. */

import { Failure, GRACE, longest, Mismatch, type Step, within } from './cases.mjs'
import { clusterSteps } from './cluster.mjs'
import { consumerSteps } from './consumer.mjs'
import { handlerSteps } from './handlers.mjs'
import { querySteps } from './queries.mjs'
import { CaseContext } from './context.mjs'

const steps: Record<string, (context: CaseContext, step: Step) => Promise<void>> = {
  ...clusterSteps,
  ...consumerSteps,
  ...handlerSteps,
  ...querySteps,
  begin(context, { as, step }) {
    if (context.begun.has(as)) throw new Mismatch(`there is a step ${as} already`)
    // Leave the current call stack, so that a step that a handler begins is outside that handler.
    const running = Promise.resolve().then(() => run(context, step))
    // The `end` step checks the result.
    running.catch(() => {})
    context.begun.set(as, running)
    return Promise.resolve()
  },
  async end(context, step) {
    const running = context.begun.get(step.step)!
    context.begun.delete(step.step)
    await ended(running, within(step), `${step.step} did not finish in time`)
  },
}

/** Runs a step, given as `{name: arguments}`. */
async function run(context: CaseContext, step: Step): Promise<void> {
  const [[name, given]] = Object.entries(step as object) as [[string, Step]]
  await steps[name]!(context, given)
}

async function ended(running: Promise<void>, limit: number, otherwise: string): Promise<void> {
  let timer
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => {
      reject(new Mismatch(otherwise))
    }, limit)
  })
  try {
    await Promise.race([running, late])
  } finally {
    clearTimeout(timer)
  }
}

/** Runs a case. A failure names the case, the step and the mismatch. */
export async function runCase(testCase: Step, mode: string): Promise<void> {
  const about = `${testCase.name} (${mode})`
  const context = new CaseContext(testCase, mode, run)
  await context.begin()
  try {
    for (const [i, step] of (testCase.steps as Step[]).entries()) {
      // A watchdog, so that a call that ignores its timeout fails instead of hanging.
      const limit = Math.max(within({}), longest(step)) + GRACE
      try {
        await ended(run(context, step), limit, `the step hung for ${limit} ms`)
      } catch (problem) {
        const what = problem instanceof Mismatch ? problem.message : String(problem)
        const message = `${about}: step ${i + 1} of ${testCase.steps.length}, ${JSON.stringify(step)}: ${what}`
        throw new Failure(`${message}\n${await context.describe()}`, i + 1, problem)
      }
    }
    if (context.begun.size > 0) {
      throw new Failure(`${about}: started without an end step: ${[...context.begun.keys()].join(', ')}`, undefined)
    }
  } finally {
    await context.end()
  }
}
