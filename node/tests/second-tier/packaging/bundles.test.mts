/** Production builds: bundles that run outside the checkout, and the TypeScript service. */

import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFile, mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { test, type TestContext } from 'node:test'
import { promisify } from 'node:util'

import type { EmbeddedCluster } from 'cursus-consumer/testing'
import { build, type BuildOptions } from 'esbuild'

import { committed, consume, PACKAGE, run, serviceEnvironment, startCluster, TIMEOUT } from '../../support.mjs'

const SERVICE = 'examples/service.mts'
const read = (path: string) => readFile(join(PACKAGE, path), 'utf8')

async function temporaryFolder(t: TestContext): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'cursus-'))
  t.after(() => rm(folder, { recursive: true }))
  return folder
}

/** Starts a cluster with three orders, of which the second is invalid, and the topic `dead`. */
async function startOrders(t: TestContext): Promise<EmbeddedCluster> {
  const cluster = await startCluster(t)
  await cluster.createTopic('dead', 1)
  await cluster.produce(
    't',
    [100, 0, 300].map((amount, id) => ({ key: 'k', value: JSON.stringify({ id, amount }) })),
  )
  return cluster
}

async function firstLetter(cluster: EmbeddedCluster) {
  const letter = (await consume(cluster, { topic: 'dead', groupId: 'reader' }).poll({ timeoutMs: TIMEOUT })).at(0)!
  return JSON.parse(String(letter.details().metadata)) as { cause: string; location: string }
}

void test('the TypeScript service compiles strictly, and passes its Vitest test', async () => {
  const flags = ['--noEmit', '--strict', '--skipLibCheck', '--module', 'nodenext', '--types', 'node']
  const files = ['--allowImportingTsExtensions', SERVICE, 'examples/orders.test.mts']
  assert.deepEqual(await run('node_modules/.bin/tsc', [...flags, ...files], PACKAGE), { code: 0, out: '' })
  const { code, out } = await run('node_modules/.bin/vitest', ['run', '--dir=examples', '--no-color'], PACKAGE)
  assert.equal(code, 0, out)
  assert.match(out, /Tests +1 passed/)
})

/** Runs the service in a folder until it has handled the orders. */
async function assertServiceRuns(t: TestContext, file: string, folder: string): Promise<void> {
  const cluster = await startOrders(t)
  const env = { ...serviceEnvironment(cluster), CURSUS_CONSUMER_STOP_AT_END: 'true' }
  const { stdout } = await promisify(execFile)(process.execPath, [file], { cwd: folder, env, timeout: TIMEOUT })
  assert.match(stdout, /charged 100 for order 0\ncharged 300 for order 2\n/)
  assert.equal(await committed(cluster), 3)
}

void test("the TypeScript service runs with Node's own type stripping", async (t) => {
  await assertServiceRuns(t, 'service.mts', join(PACKAGE, 'examples'))
})

void test('the TypeScript service runs after the compiler command at its top', async (t) => {
  // Inside the package, the output can import it by name.
  const folder = await mkdtemp(join(PACKAGE, 'build/service-'))
  t.after(() => rm(folder, { recursive: true }))
  for (const name of ['service.mts', 'orders.mts']) await copyFile(join(PACKAGE, 'examples', name), join(folder, name))
  const [, flags, output] = /npx tsc (.*)\n\/\/ +node (.*)/.exec(await read(SERVICE))!
  const compiled = await run(join(PACKAGE, 'node_modules/.bin/tsc'), [...flags!.split(' '), '--rootDir', '.'], folder)
  assert.deepEqual(compiled, { code: 0, out: '' })
  await assertServiceRuns(t, output!, folder)
})

void test("the service runs from the README's minified bundle", { timeout: 4 * TIMEOUT }, async (t) => {
  const [folder, cluster] = [await temporaryFolder(t), await startOrders(t)]
  const [, bundle, start] = /```sh\n(esbuild [^]*?)\nnode (.*)\n```/.exec(await read('README.md'))!
  const command = bundle!.replace('app.mjs', SERVICE).replace('=out/', `='${folder}'/out/`)
  const built = await run('sh', ['-c', `node_modules/.bin/${command}`], PACKAGE)
  assert.equal(built.code, 0, built.out)

  const service = spawn(process.execPath, start!.split(' '), { cwd: folder, env: serviceEnvironment(cluster) })
  t.after(() => service.kill('SIGKILL'))
  const [closed, errorOutput] = [once(service, 'close'), service.stderr.toArray()]
  let address = ''
  for await (const line of createInterface(service.stdout)) {
    address ||= line.replace('listening on ', '')
    if (line !== 'charged 300 for order 2') continue
    const metrics = async () => (await fetch(`${address}/metrics`)).text()
    const counted = /^cursus_consumer_dead_letters_total\{.*\} 1$/m
    await cluster.waitFor(async () => counted.test(await metrics()), { timeoutMs: TIMEOUT })
    service.kill('SIGTERM')
  }
  const log = (await errorOutput).join('')
  assert.deepEqual([await closed, await committed(cluster)], [[0, null], 3], log)
  assert.match(log, /the order is invalid.*\n +at \w+ \(.*orders\.mts:\d+:\d+\)\n/)
  const line = (await read('examples/orders.mts')).split('\n').findIndex((text) => text.includes('throw new')) + 1
  const { cause, location } = await firstLetter(cluster)
  assert.match(cause, /^PermanentError: the order is invalid; caused by ZodError: amount: Too small/)
  assert.match(location, new RegExp(`^orders\\.mts:${line} in `))
})

const PROGRAM = `import { Consumer, PermanentError, RetryAfterError, UnavailableError } from 'cursus-consumer'
  console.log(new RetryAfterError(1).name, new UnavailableError().name)
  const consumer = new Consumer({ brokers: process.argv[2], topic: 't', groupId: 'g' })
  async function work({ offset }, { attempt }) {
    if (offset === 0n && attempt === 1) throw new RangeError('before an await')
    if (offset === 2n) {
      await new Promise((resolve) => setTimeout(resolve, 1))
      consumer.stop({ timeoutMs: 3_600_000 })
      await consumer.close({ timeoutMs: 3_600_000 })
    }
    await null
    if (offset === 1n) throw new PermanentError('after an await')
  }
  consumer.run(work, { deadLetterTopic: 'dead', maxRetries: 1, retryBackoffMs: 1 })`

const BANNER = "import { createRequire } from 'node:module'; const require = createRequire(import.meta.url);"
const BUNDLES: Record<string, BuildOptions> = {
  'plain.cjs': {},
  'minified.cjs': { minify: true },
  'es2020.cjs': { minify: true, target: 'es2020' },
  'module.mjs': { minify: true, format: 'esm', banner: { js: BANNER } },
}

for (const [name, options] of Object.entries(BUNDLES)) {
  void test(`in the bundle ${name}, failures have names and frames, and a handler can close`, async (t) => {
    const [folder, cluster] = [await temporaryFolder(t), await startOrders(t)]
    const [stdin, outfile] = [{ contents: PROGRAM, resolveDir: PACKAGE }, join(folder, name)]
    await build({ stdin, outfile, bundle: true, platform: 'node', loader: { '.node': 'copy' }, ...options })
    const { code, out } = await run(process.execPath, [name, String(cluster.brokers)], folder)
    assert.deepEqual(
      [code, out.split('\n')[0], await committed(cluster)],
      [0, 'RetryAfterError UnavailableError', 2],
      out,
    )
    for (const when of ['before', 'after']) {
      assert.match(out, new RegExp(`Error: ${when} an await.*\n +at .*${name}:\\d+:\\d+\\)\n(?! +at )`))
    }
    const { cause, location } = await firstLetter(cluster)
    assert.equal(cause, 'PermanentError: after an await')
    assert.match(location, new RegExp(`^${name}:\\d+ in ${options.minify ? '.+' : 'work'}$`))
  })
}
