// Builds the addon for an install from git.
//
// npm runs this twice. It calls cargo itself, because `napi build` would compile the addon again the second time.

import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'

const TERMINAL = process.platform === 'win32' ? '\\\\.\\CONOUT$' : '/dev/tty'
const TYPES = resolve(process.env.CARGO_TARGET_DIR ?? '../target', 'from-source/napi-types')
const PACKAGER = fileURLToPath(new URL('package-addon.mjs', import.meta.url))
const BUILD = [
  'build',
  '--locked',
  '--package=cursus-consumer-node',
  '--profile=from-source',
  '--message-format=json-render-diagnostics',
]

const crates = new Set()
let library

function hostTarget() {
  try {
    return execFileSync('rustc', ['--print', 'host-tuple'], { encoding: 'utf8' }).trim()
  } catch (error) {
    console.error(`cannot run rustc (${error.message}): install Rust from https://rustup.rs, or use a prebuilt package`)
    process.exit(1)
  }
}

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

const target = process.env.CARGO_BUILD_TARGET ?? hostTarget()
const env = { ...process.env, NAPI_TYPE_DEF_TMP_FOLDER: TYPES }
// musl targets link statically by default, which rules out a shared library.
if (target.includes('musl')) env.RUSTFLAGS = `${env.RUSTFLAGS ?? ''} -Ctarget-feature=-crt-static`
// RUSTFLAGS replaces the flags in .cargo/config.toml.
if (target.includes('apple') && 'RUSTFLAGS' in env) env.RUSTFLAGS += ' -Cstrip=none'

mkdirSync(TYPES, { recursive: true })
const cargo = spawn('cargo', BUILD, { env, stdio: ['ignore', 'pipe', 'inherit'] })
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
execFileSync(process.execPath, [PACKAGER, library, TYPES, target], { stdio: 'inherit' })
