/**
 * Lets `Consumer` narrow the listener methods of `EventEmitter`.
 *
 * The newest types of Node accept a listener for any event, so they reject an override that knows only ours. Any
 * override is compatible with the signatures here. Overloads on `Consumer` itself would also compile, but programs could
 * then no longer fake or wrap those methods without annotations.
 *
 * @module
 */

/* eslint-disable @typescript-eslint/no-unsafe-declaration-merging -- EventEmitter implements these methods. */

import { EventEmitter } from 'node:events'

/** @hidden */
export interface Emitter<Events extends Record<keyof Events, unknown[]>> extends EventEmitter<Events> {
  on(event: never, listener: never): this
  once(event: never, listener: never): this
  addListener(event: never, listener: never): this
  prependListener(event: never, listener: never): this
  prependOnceListener(event: never, listener: never): this
}

/** @hidden */
export class Emitter<Events extends Record<keyof Events, unknown[]>> extends EventEmitter<Events> {}
