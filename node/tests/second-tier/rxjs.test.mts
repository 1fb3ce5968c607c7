/** RxJS reads an async iterable as fast as it can, whatever its operators are doing. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { concatMap, from, lastValueFrom, NEVER } from 'rxjs'

import { committed, consume, startCluster } from '../support.mjs'

void test('concatMap fails in the default mode, and commits none of the records that it has queued', async (t) => {
  const cluster = await startCluster(t, { records: 5000 })
  const consumer = consume(cluster, { enableAutoCommit: undefined })
  const done = lastValueFrom(from(consumer).pipe(concatMap(() => NEVER)))
  await assert.rejects(done, { code: 'ERR_INVALID_STATE', message: /offset 0 of t-0 was unfinished/ })
  assert.equal(await committed(cluster), 0)
})
