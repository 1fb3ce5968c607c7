/** TLS, credentials, access lists and compression, and the errors for a wrong configuration. */

import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'

import { type ConsumerSettings } from 'cursus-consumer'
import { type EmbeddedCluster } from 'cursus-consumer/testing'

import { consume, PACKAGE, startCluster } from './support.mjs'

/** Enables every security feature of the cluster, and returns the matching consumer settings. */
async function secure(
  t: TestContext,
  cluster: EmbeddedCluster,
  certificate?: string,
): Promise<Partial<ConsumerSettings>> {
  const folder = await mkdtemp(join(tmpdir(), 'cursus-'))
  t.after(() => rm(folder, { recursive: true }))
  await cluster.useTls(folder, certificate, 'known')
  await cluster.setUser('alice', 'hunter2')
  await cluster.restrictTopic('t', 'alice', 'nobody')
  await cluster.useCompression('gzip')
  return {
    tls: true,
    tlsCaFile: join(folder, 'ca.pem'),
    tlsCertFile: join(folder, 'client.pem'),
    tlsKeyFile: join(folder, 'client.key'),
    principal: 'alice',
    authToken: 'hunter2',
    compression: 'gzip',
  }
}

void test('consumes and commits with all security features, and after a token rotation', async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  const consumer = consume(cluster, await secure(t, cluster))
  for (let read = 0; read < 10;) read += (await consumer.poll()).length
  consumer.setAuthToken('hunter3')
  await cluster.setUser('alice', 'hunter3')
  await cluster.cutConnections()
  await consumer.commit({ 0: 10 })
  assert.deepEqual(await cluster.committed('g', 't'), new Map([[0, 10n]]))
  assert.throws(() => consumer.setAuthToken('hunter 4'), { code: 'ERR_INVALID_ARGUMENT', message: /^authToken is not/ })
  assert.throws(() => consumer.setAuthToken(4 as unknown as string), TypeError)
})

for (const [code, message, change, certificate] of [
  ['ERR_TLS', "the broker's certificate expired", {}, 'expired'],
  ['ERR_TLS', 'set tlsCertFile', { tlsCertFile: undefined, tlsKeyFile: undefined }],
  ['ERR_AUTHENTICATION', 'authentication failed for principal="alice"', { authToken: 'hunter3' }],
  ['ERR_AUTHENTICATION', 'set principal and authToken', { authToken: undefined, principal: undefined }],
  ['ERR_AUTHORIZATION', 'NOT_AUTHORIZED_FOR_TOPIC', { topic: 'others' }],
  ['ERR_UNSUPPORTED', 'time_travel_v1, which is listed in requiredFeatures', { requiredFeatures: 'time_travel_v1' }],
] as [string, string, Partial<ConsumerSettings>, string?][]) {
  void test(`poll reports why the connection was rejected: ${message}`, async (t) => {
    const cluster = await startCluster(t)
    await cluster.createTopic('others', 1)
    await cluster.restrictTopic('others', 'bob', 'bob')
    const consumer = consume(cluster, { ...(await secure(t, cluster, certificate)), ...change })
    await assert.rejects(consumer.poll(), (error: Error & { code: string }) => {
      assert.equal(error.code, code)
      assert.ok(error.message.includes(message) && !error.message.includes('hunter'), error.message)
      return true
    })
  })
}

void test('invalid security settings fail at construction', async (t) => {
  const cluster = await startCluster(t)
  for (const [settings, message] of [
    [{ tlsCaFile: 'ca.pem' }, /tlsCaFile is given without tls=true/],
    [{ tls: true, tlsCaFile: '/nowhere/ca.pem' }, /tlsCaFile="\/nowhere\/ca.pem" can't be used: No such file/],
    [
      { tls: true, tlsCertFile: join(PACKAGE, 'package.json'), tlsKeyFile: 'LS0t/hunter2+Q==' },
      /^tlsKeyFile in (?!.*hunter2)/,
    ],
    [{ ssl: {} } as object, /did you mean tls\? Set tls to true, .* as tlsCaFile, tlsCertFile and tlsKeyFile/],
    [{ tls: {} } as object, /it must be true or false. Set tls to true, .* as tlsCaFile/],
    [{ principal: 'alice' }, /set principal and exactly one of authToken and authTokenFile/],
    [{ principal: 'alice', authToken: 'x', brokers: 'a.example:1' }, /set tls, or sendTokenUnencrypted/],
  ] as const) {
    assert.throws(() => consume(cluster, settings), { code: 'ERR_INVALID_SETTING', message })
  }
})
