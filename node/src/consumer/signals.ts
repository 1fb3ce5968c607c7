/**
 * The process's signal listeners for `Consumer.stopOnSignals`.
 *
 * All consumers share one listener, which is installed only while it has work. Removing it restores whatever the signal
 * did before: the default action, which needs no event loop, or that of a library that acts only as the sole listener.
 *
 * @module
 */

import { isMainThread } from 'node:worker_threads'

import { InvalidStateError } from '../base/errors.js'
import type { State } from '../base/state.js'
import { awaitNative, native } from '../engine/engine.js'

interface Consumer {
  readonly state: State
  stop(options: { timeoutMs: number }): void
}

interface Registration {
  readonly consumer: WeakRef<Consumer>
  timeoutMs: number
  isSignalled: boolean
}

const IS_WINDOWS = process.platform === 'win32'
/** On Windows, Node reports Ctrl-Break as SIGBREAK, and a closed console as SIGHUP. */
const INTERRUPTS: NodeJS.Signals[] = IS_WINDOWS ? ['SIGINT', 'SIGBREAK'] : ['SIGINT']
const TERMINATIONS: NodeJS.Signals[] = IS_WINDOWS ? ['SIGTERM', 'SIGHUP'] : ['SIGTERM']

/** Signals within this time count as one, because `npm start` forwards a signal that its child has also received. */
const REPEAT_WINDOW_MS = 1_000

let registrations: Registration[] = []
let openRepeatWindows = 0
const collected = new FinalizationRegistry(updateSignalListeners)

/** Makes the next signal stop this consumer. A repeated call replaces the timeout. */
export function registerForSignals(consumer: Consumer, timeoutMs: number): void {
  if (!isMainThread) {
    throw new InvalidStateError(
      'stopOnSignals was called in a worker thread, which receives no signals: ' +
        'listen for them in the main thread, and send the worker a message on which it calls stop',
    )
  }
  const known = registrations.find((it) => it.consumer.deref() === consumer)
  if (known === undefined) {
    registrations.push({ consumer: new WeakRef(consumer), timeoutMs, isSignalled: false })
    collected.register(consumer, undefined)
  } else {
    known.timeoutMs = timeoutMs
  }
  updateSignalListeners()
}

/** Forgets the consumers that were closed or garbage collected, and listens only for the signals that the rest need. */
export function updateSignalListeners(): void {
  registrations = registrations.filter(isOpen)
  // A repeat can arrive after a quick close, and must not interrupt the program's own cleanup.
  const expectsRepeat = openRepeatWindows > 0
  const needsInterrupts = expectsRepeat || registrations.some((it) => !it.isSignalled)
  const needsTerminations = expectsRepeat || registrations.length > 0
  for (const signal of INTERRUPTS) setListening(signal, needsInterrupts)
  for (const signal of TERMINATIONS) setListening(signal, needsTerminations)
}

function isOpen({ consumer }: Registration): boolean {
  const state = consumer.deref()?.state
  return state !== undefined && state !== 'closed'
}

function setListening(signal: NodeJS.Signals, isNeeded: boolean): void {
  if (isNeeded === process.listeners(signal).includes(onSignal)) return
  // The listener runs first, so that it can remove itself before a library counts the listeners.
  if (isNeeded) process.prependListener(signal, onSignal)
  else process.removeListener(signal, onSignal)
}

/** The signal's name is missing if a test calls `process.emit`. */
function onSignal(signal?: NodeJS.Signals): void {
  updateSignalListeners()
  const unsignalled = registrations.filter((it) => !it.isSignalled)
  if (unsignalled.length > 0) void ignoreRepeats()
  for (const registration of unsignalled) {
    registration.isSignalled = true
    registration.consumer.deref()?.stop({ timeoutMs: registration.timeoutMs })
  }
  if (signal !== undefined && process.listenerCount(signal) === 0) {
    // The last consumer ended just before the signal, so the default action applies. Windows cannot send its own signals.
    process.kill(process.pid, IS_WINDOWS ? 'SIGINT' : signal)
  }
}

async function ignoreRepeats(): Promise<void> {
  openRepeatWindows += 1
  // The engine's timer does not keep the process alive, and a test runner cannot replace it.
  await awaitNative(native.sleep(REPEAT_WINDOW_MS))
  openRepeatWindows -= 1
  updateSignalListeners()
}
