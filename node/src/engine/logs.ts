/**
 * Logging.
 *
 * @module
 */

import { native } from './engine.js'

const LEVELS = ['error', 'warn', 'info', 'debug'] as const

/** The severity of a log message. */
export type LogLevel = (typeof LEVELS)[number]

/** Any object with a method per level, such as `console` or the logger of most libraries. */
export type Logger = Readonly<Record<LogLevel, (message: string) => void>>

/**
 * The addon property that holds the log listener. If a test runner reloads these modules, the new copy then replaces
 * the listener instead of adding another.
 */
const LISTENER = Symbol.for('cursus-consumer.log-listener')
const shared = native as { [LISTENER]?: native.LogListener }

/**
 * Set the logger for all consumers in the process. It receives one message per state change or failure.
 *
 *     setLogger(console)
 *     setLogger(pino(), 'debug')
 *
 * Without a logger, which is the default, `process.emitWarning` warns if no broker has been usable for
 * 10 seconds (code `CURSUS_OUTAGE`), or if an unacknowledged record blocks commits, a handler is stuck or a shutdown
 * leaves work unfinished (`CURSUS_STALLED`), or if a handler fails (`CURSUS_HANDLERS`).
 *
 * @throws {InvalidArgumentError} for an unknown level.
 */
export function setLogger(logger: Logger | undefined, level: LogLevel = 'info'): void {
  for (const needed of logger === undefined ? [] : LEVELS) {
    if (typeof logger?.[needed] !== 'function') throw new TypeError(`the logger must have a method ${needed}`)
  }
  const listener = new native.LogListener(logger && level, (level: string, text: string, target: string) => {
    // Drop a message that was queued for this listener before another logger replaced it.
    if (shared[LISTENER] !== listener) return
    const code = target.replace('_consumer::', '_').toUpperCase()
    if (logger === undefined) process.emitWarning(text, { type: 'CursusWarning', code })
    else logger[level as LogLevel](`cursus: ${text}`)
  })
  shared[LISTENER]?.stop()
  shared[LISTENER] = listener
}

/**
 * Reports outages, stalled commits, stuck or failing handlers and incomplete shutdowns as process warnings, unless a
 * logger is set.
 *
 * @internal
 */
export function installDefaultLogger(): void {
  if (shared[LISTENER] === undefined) setLogger(undefined)
}
