// Builds the addon for an install from git.
//
// npm runs this twice. It calls cargo itself, because `napi build` would compile the addon again the second time.

import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'

const TERMINAL = process.platform === 'win32' ? '\\\\.\\CONOUT$' : '/dev/tty'
const TYPES = fileURLToPath(new URL('../../target/from-source/napi-types', import.meta.url))
const PACKAGER = fileURLToPath(new URL('package-addon.mjs', import.meta.url))
const BUILD = [
  'build',
  '--locked',
  '--package=cursus-consumer-node',
  '--profile=from-source',
  '--message-format=json-render-diagnostics',
  // musl targets link statically by default, which rules out a shared library.
  `--config=target.'cfg(target_env = "musl")'.rustflags = ['-Ctarget-feature=-crt-static']`,
]

const crates = new Set()
let library

/** npm hides the output of install scripts, so this writes directly to the terminal. */
function showProgress() {
  // Whole lines, because npm's spinner keeps erasing the current one.
  const line = `\rcursus-consumer: compiled ${crates.size} Rust crates in ${Math.round(process.uptime())} s\n`
  try {
    writeFileSync(TERMINAL, line, { flag: 'r+' })
  } catch {
    // There is no terminal.
  }
}

mkdirSync(TYPES, { recursive: true })
const cargo = spawn(process.env.CARGO ?? 'cargo', BUILD, {
  env: { ...process.env, NAPI_TYPE_DEF_TMP_FOLDER: TYPES },
  stdio: ['ignore', 'pipe', 'inherit'],
})
cargo.on('error', (error) => {
  console.error(`cannot run cargo (${error.message}): install Rust from https://rustup.rs, or use a prebuilt package`)
  process.exit(1)
})
createInterface({ input: cargo.stdout }).on('line', (line) => {
  const message = line.startsWith('{') ? JSON.parse(line) : {}
  if (message.reason !== 'compiler-artifact') return
  crates.add(message.package_id)
  if (message.target.name === 'cursus_consumer_node') {
    library = message.filenames.find((name) => /\.(so|dylib|dll)$/.test(name))
  }
})
if (!process.stderr.isTTY && process.env.npm_config_loglevel !== 'silent') setInterval(showProgress, 15_000).unref()

const [code] = await once(cargo, 'close')
if (code !== 0) process.exit(code ?? 1)
const target = process.env.CARGO_BUILD_TARGET ? [process.env.CARGO_BUILD_TARGET] : []
execFileSync(process.execPath, [PACKAGER, library, TYPES, ...target], { stdio: 'inherit' })
