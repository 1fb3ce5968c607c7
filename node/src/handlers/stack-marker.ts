/**
 * Tells whether code was called or is awaited by a given piece of work, by looking for a function's name in the async
 * stack trace. `AsyncLocalStorage` would also include the timers that the work has set, and does not wait for.
 *
 * @module
 */

import { runInThisContext } from 'node:vm'

/** The file that a marker's stack frames name. */
export const MARKER_FILE = 'cursus:marker'

let markers = 0

export class StackMarker {
  /** Chosen at run time, so that no minifier changes it. A random name would split an error tracker's groups. */
  readonly #name = `cursus_${++markers}_marker`

  /** Runs `work` with this marker on its async stack. */
  readonly run = compile<Promise<void>>(`async function ${this.#name}(work) { await work() }`)

  /** Calls `work` with this marker on its synchronous stack, which also works where async stack traces are off. */
  readonly call = compile<unknown>(`function ${this.#name}(work) { return work() }`)

  /** The stack follows `await` and `then`, but not a timer, an event, or a promise that several callers await. */
  isOnStack(): boolean {
    const limit = Error.stackTraceLimit
    const format: unknown = Reflect.get(Error, 'prepareStackTrace')
    // Unlike an assignment, `Reflect.set` does not throw if `Error` is frozen.
    Reflect.set(Error, 'stackTraceLimit', Infinity)
    // The application's formatter, or a source map, could rename the frames.
    Reflect.set(Error, 'prepareStackTrace', functionNames)
    try {
      return String(new Error().stack).includes(this.#name)
    } finally {
      Reflect.set(Error, 'stackTraceLimit', limit)
      Reflect.set(Error, 'prepareStackTrace', format)
    }
  }
}

/**
 * Bun's stacks show only a name that is in the function's source. Unlike `new Function`, this is allowed under
 * `--disallow-code-generation-from-strings`.
 */
function compile<R>(source: string): (work: () => R) => R {
  return runInThisContext(`(${source})`, { filename: MARKER_FILE }) as (work: () => R) => R
}

function functionNames(_: Error, frames: NodeJS.CallSite[]): string {
  return frames.map((frame) => frame.getFunctionName()).join()
}
