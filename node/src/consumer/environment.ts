/**
 * Settings from files and environment variables.
 *
 * @module
 */

import { fileURLToPath } from 'node:url'
import { inspect } from 'node:util'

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

const PREFIX = 'CURSUS_CONSUMER_'

/** The settings that `null` removes, because ignoring it would commit or write. */
const REMOVABLE = ['groupId', 'groupTemplate', 'deadLetterTopic', 'outputTopic'] as const

/**
 * Load settings from the environment and an optional TOML `file`, for `new Consumer(loadSettings())`.
 *
 * `CURSUS_CONSUMER_GROUP_ID` sets `groupId`, and lists are comma-separated. Options override the environment, as in
 * `loadSettings({ topic: 'orders' })`. `null` removes `groupId`, `groupTemplate`, `deadLetterTopic` or `outputTopic`.
 * Any other `null`, `undefined` and an empty value override nothing. Missing and conflicting settings are detected only
 * when the consumer is created.
 *
 * `console.log`, `util.inspect` and `JSON.stringify` show the result's token as `<secret>`. A spread copy keeps that
 * protection, except from `JSON.stringify`.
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
  for (const [variable, text] of inOrderOfPrecedence(environment)) {
    const name = text === undefined ? null : native.readVariable(variable, text)
    if (name !== null) entries.push([name, native.readSetting(name, text)])
  }
  for (const [name, value] of Object.entries(overrides)) entries.push([name, native.readSetting(name, value ?? null)])
  // The null stays in the result, so that it also wins in `{ ...defaults, ...loadSettings({ groupId: null }) }`.
  for (const name of REMOVABLE) if (overrides[name] === null) entries.push([name, null])
  const settings = Object.fromEntries(entries.filter(([, value]) => value !== undefined))
  return withMaskedSecrets(settings) as unknown as ConsumerSettings
}

/**
 * `node --env-file` can leave a byte order mark or a line break before a name, and so misses that the real environment
 * has the same variable. The real one comes later here, and wins.
 */
function inOrderOfPrecedence(
  environment: NonNullable<LoadSettingsOptions['environment']>,
): [string, string | undefined][] {
  const variables = Object.entries(environment)
  const exact = variables.filter(([name]) => name.startsWith(PREFIX))
  const others = variables.filter(([name]) => !name.startsWith(PREFIX))
  return [...others, ...exact]
}

const SECRETS = native.secretSettingNames()

function masked(this: object): object {
  const entries = Object.entries(this).map(([name, value]: [string, unknown]) => {
    return [name, SECRETS.includes(name) && typeof value === 'string' ? '<secret>' : value] as const
  })
  return Object.fromEntries(entries)
}

function withMaskedSecrets(settings: object): object {
  if (!SECRETS.some((name) => name in settings)) return settings
  // The symbol is enumerable, so that a spread copy is masked too. An enumerable `toJSON` would be an unknown setting.
  return Object.defineProperty({ ...settings, [inspect.custom]: masked }, 'toJSON', { value: masked })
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
