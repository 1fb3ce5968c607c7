/** The command, as far as it depends on Node. The Python package's tests cover its actions. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'

import { committed, PACKAGE, run, startCluster } from './support.mjs'

void test('the exit status of the command is that of the process', async () => {
  const result = await run(process.execPath, ['command.mjs', '--lag'], PACKAGE)
  assert.equal(result.code, 2)
})

void test('the command writes everything to a pipe that Node has made non-blocking', async (t) => {
  const cluster = await startCluster(t)
  const values = Array.from({ length: 20 }, (_, i) => String(i).padEnd(200_000, 'x'))
  await cluster.produce('t', values)
  const words = ['--import=data:text/javascript,process.stdout', 'command.mjs', 't', '-b', cluster.brokers.join()]
  const command = spawn(process.execPath, words, { cwd: PACKAGE })
  const [output, exit] = await Promise.all([text(command.stdout), once(command, 'exit')])
  assert.deepEqual(exit, [0, null])
  assert.ok(output === `${values.join('\n')}\n`)
})

for (const [signal, status] of [
  ['SIGINT', 130],
  ['SIGTERM', 143],
] as const) {
  void test(`after ${signal}, the command commits and leaves`, { skip: process.platform === 'win32' }, async (t) => {
    const cluster = await startCluster(t, { records: 1 })
    const words = ['command.mjs', 't', '-gg', '--commit', '--follow', '-b', cluster.brokers.join()]
    const command = spawn(process.execPath, words, { cwd: PACKAGE })
    t.after(() => command.kill('SIGKILL'))
    await once(command.stdout, 'data')
    // The command may print the record before `produce` resolves.
    const printed = once(command.stdout, 'data')
    await cluster.produce('t', ['last'])
    await printed
    command.kill(signal)
    assert.deepEqual(await once(command, 'exit'), [status, null])
    // The signal may overtake the end of the last write.
    assert.ok((await committed(cluster)) >= 1)
    assert.ok((await cluster.requests()).some((request) => request.command === 'LEAVE_GROUP'))
  })
}
