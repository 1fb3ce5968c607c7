/**
 * Settings from environment variables.
 *
 * @module
 */

import { checkObject } from '../base/options.js'
import { native } from '../engine/engine.js'
import type { ConsumerSettings } from '../generated/settings.js'

/** The options of {@link loadSettings}. Any setting given here overrides its environment variable. */
export interface LoadSettingsOptions extends Omit<ConsumerSettings, 'brokers'> {
  /** The bootstrap brokers. */
  readonly brokers?: ConsumerSettings['brokers'] | undefined
  /** The variables to read. `process.env` by default. */
  readonly environment?: Readonly<Record<string, string | undefined>> | undefined
}

/**
 * Load settings from the environment, for `new Consumer(loadSettings())`.
 *
 * `CURSUS_CONSUMER_GROUP_ID` sets `groupId`, and lists are comma-separated. Options override the environment, as in
 * `loadSettings({ topic: 'orders' })`. An empty value, `null` or `undefined` counts as not set, and overrides nothing.
 * Missing and conflicting settings are detected only when the consumer is created.
 *
 * The run options are settings too: `CURSUS_CONSUMER_DEAD_LETTER_TOPIC` applies to each `run` of the consumer that does
 * not pass `deadLetterTopic` itself.
 *
 * @throws {InvalidSettingError} for an unknown setting or an invalid value. The message names the variable.
 */
export function loadSettings(options: LoadSettingsOptions = {}): ConsumerSettings {
  checkObject('options', options)
  const { environment = process.env, ...overrides } = options
  checkObject('environment', environment)
  const entries: [string, unknown][] = []
  for (const [variable, text] of Object.entries(environment)) {
    const name = text === undefined ? null : native.readVariable(variable, text)
    if (name !== null) entries.push([name, native.readSetting(name, text)])
  }
  for (const [name, value] of Object.entries(overrides)) entries.push([name, native.readSetting(name, value ?? null)])
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined)) as unknown as ConsumerSettings
}
