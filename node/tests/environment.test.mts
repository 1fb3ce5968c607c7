/** `loadSettings`. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { inspect } from 'node:util'

import { InvalidSettingError, loadSettings } from 'cursus-consumer'

import { consume, startCluster } from './support.mjs'

void test('variables get their types, and options that are set override them', () => {
  const environment = {
    CURSUS_CONSUMER_BROKERS: 'a:1, b:2',
    CURSUS_CONSUMER_TOPIC: 'orders',
    CURSUS_CONSUMER_GROUP_ID: '42',
    CURSUS_CONSUMER_MAX_POLL_RECORDS: '7',
    CURSUS_CONSUMER_ENABLE_AUTO_COMMIT: 'false',
    CURSUS_CONSUMER_FETCH_WAIT_MS: '',
    CURSUS_CONSUMER_SERVICE_HOST: 'set by Kubernetes',
    CURSUS_CONSUMER_METRICS_PORT_80_TCP: 'set by Kubernetes',
    TOPIC: 'unrelated',
  }
  assert.deepEqual(loadSettings({ environment, topic: 't', brokers: undefined, groupId: '', maxPollRecords: null }), {
    brokers: ['a:1', 'b:2'],
    topic: 't',
    groupId: '42',
    maxPollRecords: 7,
    enableAutoCommit: false,
  })
})

void test('the process environment configures a consumer', async (t) => {
  const cluster = await startCluster(t, { records: 5 })
  process.env.CURSUS_CONSUMER_MAX_POLL_RECORDS = '2'
  t.after(() => delete process.env.CURSUS_CONSUMER_MAX_POLL_RECORDS)
  assert.equal((await consume(cluster, loadSettings({ brokers: cluster.brokers })).poll()).length, 2)
})

void test('an error names the variable, and never shows a secret', () => {
  for (const [name, text] of Object.entries({ MAX_POLL_RECORDS: 'many', AUTH_TOKN: 'hunter2' })) {
    assert.throws(
      () => loadSettings({ environment: { [`CURSUS_CONSUMER_${name}`]: text } }),
      (error: Error) =>
        error instanceof InvalidSettingError &&
        error.message.startsWith(`environment variable CURSUS_CONSUMER_${name}: `) &&
        !inspect(error).includes('hunter2'),
    )
  }
})
