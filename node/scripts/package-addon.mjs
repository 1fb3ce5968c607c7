// Does the packaging half of `napi build` for an addon that cargo has already built: copies it, and writes its loader and types.
//
//     node package-addon.mjs LIBRARY TYPE_FOLDER [TARGET ADDON_FOLDER]
//
// TYPE_FOLDER is the value that NAPI_TYPE_DEF_TMP_FOLDER had during the build.

import { execFileSync } from 'node:child_process'
import { copyFile, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

import { generateTypeDef, parseTriple, writeJsBinding } from '@napi-rs/cli'

const root = fileURLToPath(new URL('..', import.meta.url))
const host = () => execFileSync('rustc', ['--print', 'host-tuple'], { encoding: 'utf8' }).trim()
const [library, typeDefDir, target = host(), addonFolder = root] = process.argv.slice(2)
const { name, version, napi } = JSON.parse(await readFile(join(root, 'package.json'), 'utf8'))

const { dts, exports } = await generateTypeDef({ typeDefDir, cwd: root })
if (exports.length === 0) {
  throw new Error(`${typeDefDir} has no type definitions: run \`cargo clean -p cursus-consumer-node\` and build again`)
}
await writeFile(join(root, 'native.d.cts'), dts)
await writeJsBinding({
  platform: true,
  idents: exports,
  jsBinding: 'native.cjs',
  binaryName: napi.binaryName,
  packageName: name,
  version,
  outputDir: root,
})

// Overwriting the file in place would crash a process that has it loaded.
const addon = join(addonFolder, `${napi.binaryName}.${parseTriple(target).platformArchABI}.node`)
await rm(addon, { force: true })
await copyFile(library, addon)
