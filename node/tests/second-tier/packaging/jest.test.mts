/** The package under Jest, which loads modules in its own way. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { PACKAGE, run } from '../../support.mjs'

void test('the package works under Jest with global fake timers', async () => {
  const config = {
    roots: ['tests/jest'],
    testRegex: 'cjs$',
    transform: {},
    fakeTimers: { enableGlobally: true },
    testTimeout: 30_000,
  }
  const jest = ['node_modules/jest/bin/jest.js', '--no-cache', '--no-watchman', '--config', JSON.stringify(config)]
  const { code, out } = await run(process.execPath, jest, PACKAGE)
  assert.equal(code, 0, out)
})
