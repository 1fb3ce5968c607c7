/** The packed package, installed in an unrelated directory. */

import assert from 'node:assert/strict'
import { copyFile, cp, mkdir, mkdtemp, readdir, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test, type TestContext } from 'node:test'

import { PACKAGE, run } from '../../support.mjs'

const tools = join(PACKAGE, 'node_modules')
const platform = `${process.platform}-${process.arch}${process.platform === 'linux' ? '-gnu' : ''}`

const original = await mkdtemp(join(tmpdir(), 'cursus-'))
after(() => rm(original, { recursive: true }))
let installing: Promise<void> | undefined

/** Returns a new folder with the installed package. Compressing the addon is slow, so the tests copy one installation. */
async function install(t: TestContext): Promise<string> {
  installing ??= packAndInstall(original)
  await installing
  const folder = await mkdtemp(join(tmpdir(), 'cursus-'))
  t.after(() => rm(folder, { recursive: true }))
  await cp(original, folder, { recursive: true, verbatimSymlinks: true })
  return folder
}

async function packAndInstall(folder: string): Promise<void> {
  const packed = await run('npm', ['pack', '--json', '--loglevel=error', '--pack-destination', folder], PACKAGE)
  assert.equal(packed.code, 0, packed.out)
  // npm 12 prints an object, and earlier versions an array.
  const [{ filename, files }] = Object.values(JSON.parse(packed.out) as object) as [
    { filename: string; files: { path: string }[] },
  ]
  const sources = await readdir(join(PACKAGE, 'src'), { recursive: true })
  const modules = sources.filter((it) => it.endsWith('.ts')).map((it) => it.replace('.ts', '').replaceAll('\\', '/'))
  const built = modules.flatMap((it) => [`dist/${it}.d.ts`, `dist/${it}.js`])
  const entries = ['command.mjs', 'index.d.mts', 'index.mjs', 'testing.d.mts', 'testing.mjs']
  const native = [`cursus-consumer.${platform}.node`, 'native.cjs', 'native.d.cts']
  assert.deepEqual(
    files.map((file) => file.path).sort(),
    ['LICENSE', 'README.md', 'package.json', ...built, ...entries, ...native].sort(),
  )
  await writeFile(join(folder, 'package.json'), '{"private": true}')
  const installed = await run(
    'npm',
    ['install', '--offline', '--no-audit', '--no-fund', join(folder, filename)],
    folder,
  )
  assert.equal(installed.code, 0, installed.out)
}

const PROGRAM = `
async function main() {
  const cluster = await EmbeddedCluster.start()
  await cluster.createTopic('orders', 2)
  await cluster.produce('orders', [{ key: 'a', value: 'two apples' }])
  const consumer = new Consumer({ brokers: cluster.brokers, topic: 'orders', groupId: 'billing' })
  for await (const record of consumer) {
    console.log(record.value.toString())
    consumer.ack(record)
    break
  }
  await consumer.close()
  await cluster.stop()
  await consumer.poll().catch((error) => console.log(error instanceof ClosedError))
}
`

void test('a missing addon is reported with the platform and a remedy', async (t) => {
  const folder = await mkdtemp(join(tmpdir(), 'cursus-'))
  t.after(() => rm(folder, { recursive: true }))
  for (const name of ['dist', 'native.cjs']) await cp(join(PACKAGE, name), join(folder, name), { recursive: true })
  const { code, out } = await run(process.execPath, ['dist/index.js'], folder)
  assert.equal(code, 1)
  assert.ok(out.includes(`for ${process.platform}-${process.arch}: run \`npm ci --include=optional\``), out)
})

void test('under the permission model, the error names the flag that allows the addon', async () => {
  const model = process.allowedNodeEnvironmentFlags.has('--permission') ? '--permission' : '--experimental-permission'
  const flags = [model, '--allow-fs-read=*']
  const refused = await run(process.execPath, [...flags, 'dist/index.js'], PACKAGE)
  assert.match(refused.out, /^Error: cannot load the addon .*`--allow-addons`/m)
  const allowed = await run(process.execPath, [...flags, '--allow-addons', 'dist/index.js'], PACKAGE)
  assert.equal(allowed.code, 0, allowed.out)
})

void test('it is installed, imported, required and compiled strictly', async (t) => {
  const folder = await install(t)
  const programs = {
    'esm.mjs': `import { ClosedError, Consumer } from 'cursus-consumer'
      import { EmbeddedCluster } from 'cursus-consumer/testing'
      ${PROGRAM}
      await main()`,
    'common.cjs': `const { ClosedError, Consumer } = require('cursus-consumer')
      const { EmbeddedCluster } = require('cursus-consumer/testing')
      ${PROGRAM}
      main()`,
    // The ESM and CommonJS entry points export the same objects, including error classes.
    'both.mjs': `import { createRequire } from 'node:module'
      const require = createRequire(import.meta.url)
      for (const name of ['cursus-consumer', 'cursus-consumer/testing']) {
        const [one, other] = [await import(name), require(name)]
        const names = Object.keys(other).sort()
        const imported = Object.keys(one)
        console.log(names.length > 3 && imported.join() === names.join(), names.every((it) => one[it] === other[it]))
      }`,
  }
  for (const [name, source] of Object.entries(programs)) await writeFile(join(folder, name), source)
  const expected = 'two apples\ntrue\n'
  assert.deepEqual(await run('node', ['esm.mjs'], folder), { code: 0, out: expected })
  assert.deepEqual(await run('node', ['common.cjs'], folder), { code: 0, out: expected })
  assert.deepEqual(await run('node', ['both.mjs'], folder), { code: 0, out: 'true true\ntrue true\n' })

  await mkdir(join(folder, 'node_modules/@types'))
  await symlink(join(tools, '@types/node'), join(folder, 'node_modules/@types/node'))
  await symlink(join(tools, 'undici-types'), join(folder, 'node_modules/undici-types'))
  const typed = `import { Batch, type Offsets, ClosedError, Consumer, type ConsumerSettings, type State } from 'cursus-consumer'
    import { EmbeddedCluster } from 'cursus-consumer/testing'
    const settings: ConsumerSettings = { brokers: 'a:1', topic: 't', mode: 'streaming' }
    // @ts-expect-error there is no such mode
    const wrong: ConsumerSettings = { ...settings, mode: 'fast' }
    export async function use(consumer: Consumer, offsets: Offsets): Promise<[State, bigint | undefined, Batch]> {
      consumer.on('assigned', async (partitions) => consumer.seek(partitions[0]!, 0n))
      // @ts-expect-error there is no such event
      consumer.on('nothing', () => undefined)
      await consumer.commit(offsets)
      return [consumer.state, consumer.position(0), await consumer.poll({ timeoutMs: 1, signal: AbortSignal.timeout(1) })]
    }
    ${PROGRAM}
    void main()`
  await writeFile(join(folder, 'typed.mts'), typed)
  await writeFile(join(folder, 'typed.cts'), typed)
  const strict = [
    '--strict',
    '--target',
    'es2022',
    '--module',
    'node16',
    '--types',
    'node',
    '--exactOptionalPropertyTypes',
  ]
  const compiled = await run(
    join(tools, '.bin/tsc'),
    [...strict, '--skipDefaultLibCheck', 'typed.mts', 'typed.cts'],
    folder,
  )
  assert.deepEqual(compiled, { code: 0, out: '' })
  assert.deepEqual(await run('node', ['typed.mjs'], folder), { code: 0, out: expected })
  assert.deepEqual(await run('node', ['typed.cjs'], folder), { code: 0, out: expected })
  // The legacy module resolution, which ignores `exports`. TypeScript 6 is the last that has it.
  const old = [
    '--strict',
    '--target',
    'es2022',
    '--module',
    'commonjs',
    '--moduleResolution',
    'node10',
    '--types',
    'node',
  ]
  const older = await run(
    join(tools, '.bin/tsc6'),
    [...old, '--skipDefaultLibCheck', '--ignoreDeprecations', '6.0', '--noEmit', 'typed.cts'],
    folder,
  )
  assert.deepEqual(older, { code: 0, out: '' })
})

void test('a module that passes on our exports keeps its own when it is required', async (t) => {
  const folder = await install(t)
  for (const [entry, name] of Object.entries({ 'cursus-consumer': 'Consumer', 'cursus-consumer/testing': 'Hold' })) {
    await writeFile(join(folder, 'shared.mjs'), `export * from '${entry}'\nexport const own = 'own'`)
    const program = `const shared = require('./shared.mjs'); console.log(shared.own, shared.${name}.name)`
    assert.deepEqual(await run('node', ['--no-warnings', '-e', program], folder), { code: 0, out: `own ${name}\n` })
  }
})

void test("without a bundled addon, the platform's package is used", async (t) => {
  const folder = await install(t)
  // The napi CLI writes temporary files into its project, so give it a copy: the linters may be reading the original.
  const project = join(folder, 'project')
  await mkdir(project)
  await copyFile(join(PACKAGE, 'package.json'), join(project, 'package.json'))
  const folders = join(project, 'npm')
  const made = await run(join(tools, '.bin/napi'), ['create-npm-dirs'], project)
  assert.equal(made.code, 0, made.out)
  const addon = `cursus-consumer.${platform}.node`
  const own = join(folder, 'node_modules/cursus-consumer', addon)
  await copyFile(own, join(folders, platform, addon))
  await rm(own)
  const load = ['-e', "require('cursus-consumer')"]
  assert.match((await run('node', load, folder)).out, /Cannot find native binding/)
  await cp(join(folders, platform), join(folder, `node_modules/cursus-consumer-${platform}`), { recursive: true })
  assert.deepEqual(await run('node', load, folder), { code: 0, out: '' })
})
