/**
 * Settings from files and environment variables.
 *
 * @module
 */

import { fileURLToPath } from 'node:url'

import { checkObject } from '../base/options.js'
import { native } from '../engine/engine.js'
import type { ConsumerSettings } from '../generated/settings.js'

/** The options of {@link loadSettings}. Any setting given here overrides its environment variable. */
export interface LoadSettingsOptions extends Omit<ConsumerSettings, 'brokers'> {
  /** The bootstrap brokers. */
  readonly brokers?: ConsumerSettings['brokers'] | undefined
  /** A TOML file with settings, which the environment overrides. Its names are in snake case, as in `group_id`. */
  readonly file?: string | URL | undefined
  /** The file's table, such as `tool.billing.consumer`. `cursus_consumer` by default. */
  readonly table?: string | undefined
  /** The variables to read. `process.env` by default. */
  readonly environment?: Readonly<Record<string, string | undefined>> | undefined
}

/**
 * Load settings from the environment and an optional TOML `file`, for `new Consumer(loadSettings())`.
 *
 * `CURSUS_CONSUMER_GROUP_ID` sets `groupId`, and lists are comma-separated. Options override the environment, as in
 * `loadSettings({ topic: 'orders' })`. An empty value, `null` or `undefined` counts as not set, and overrides nothing.
 * Missing and conflicting settings are detected only when the consumer is created.
 *
 * The run options are settings too: `CURSUS_CONSUMER_DEAD_LETTER_TOPIC` applies to each `run` of the consumer that does
 * not pass `deadLetterTopic` itself.
 *
 * @throws {InvalidSettingError} for an unknown setting, an invalid value or a file that cannot be read. The message
 * names the variable or the file.
 */
export function loadSettings(options: LoadSettingsOptions = {}): ConsumerSettings {
  if (typeof options === 'string') {
    throw new TypeError('options must be an object, not a string: to read a file, call loadSettings({ file })')
  }
  checkObject('options', options)
  const { environment = process.env, file, table, ...overrides } = options
  checkObject('environment', environment)
  const entries = readFile(file, table)
  for (const [variable, text] of Object.entries(environment)) {
    const name = text === undefined ? null : native.readVariable(variable, text)
    if (name !== null) entries.push([name, native.readSetting(name, text)])
  }
  for (const [name, value] of Object.entries(overrides)) entries.push([name, native.readSetting(name, value ?? null)])
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined)) as unknown as ConsumerSettings
}

function readFile(file: unknown, table: unknown): [string, unknown][] {
  if (file == null || file === '') return []
  const path = file instanceof URL ? fileURLToPath(file) : file
  if (typeof path !== 'string') throw new TypeError(`file must be a path or a file URL, but its type is ${typeof file}`)
  if (table != null && typeof table !== 'string') {
    throw new TypeError(`table must be a string, but its type is ${typeof table}`)
  }
  return Object.entries(native.readSettingsFile(path, table))
}
