/**
 * What consumers tell of themselves.
 *
 * @module
 */

import { native } from './engine.js'

const LEVELS = ['error', 'warn', 'info', 'debug'] as const

/** How grave something is, the gravest first. */
export type LogLevel = (typeof LEVELS)[number]

/** Whatever has a method for each level, as `console` and most libraries' loggers have. */
export type Logger = Readonly<Record<LogLevel, (message: string) => void>>

/** The listener is kept on the addon, so that a second copy of these modules replaces it instead of adding another. */
const LISTENER = Symbol.for('cursus-consumer.log-listener')
const shared = native as { [LISTENER]?: native.LogListener }

/**
 * Have this logger told what all consumers of the process do and what keeps them from it: one line for each change.
 *
 *     setLogger(console)
 *     setLogger(pino(), 'debug')
 *
 * Without a logger, which is the default, `process.emitWarning` reports two conditions: no broker has been usable for 10 seconds (code
 * `CURSUS_OUTAGE`), or an unacknowledged record blocks commits (`CURSUS_STALLED`).
 *
 * @throws {InvalidArgumentError} for a level that there isn't.
 */
export function setLogger(logger: Logger | undefined, level: LogLevel = 'info'): void {
  for (const needed of logger === undefined ? [] : LEVELS) {
    if (typeof logger?.[needed] !== 'function')
      throw new TypeError(`a logger has a method ${needed}, and this one hasn't`)
  }
  const listener = new native.LogListener(logger && level, (level: string, text: string, target: string) => {
    // A line may still be in flight when the logger is replaced.
    if (shared[LISTENER] !== listener) return
    const code = target.replace('_consumer::', '_').toUpperCase()
    if (logger === undefined) process.emitWarning(text, { type: 'CursusWarning', code })
    else logger[level as LogLevel](`cursus: ${text}`)
  })
  shared[LISTENER]?.stop()
  shared[LISTENER] = listener
}

/** Reports outages and stalled commits as process warnings, unless a logger is set. @internal */
export function installDefaultLogger(): void {
  if (shared[LISTENER] === undefined) setLogger(undefined)
}
