/** Runs the shared cases in tests/cases against this package. */

import '../support.mjs'

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { describe, test } from 'node:test'

import { Failure, FOLDER, load } from '../cases/cases.mjs'
import { runCase } from '../cases/runner.mjs'

const sample = new Set(readFileSync(`${FOLDER}sample.txt`, 'utf8').split(/\s+/))
const isSelected = (file: string) => Boolean(process.env.CURSUS_TEST_FULL) || sample.has(file.replace('.json', ''))
const files = readdirSync(`${FOLDER}data`).filter(isSelected).sort()
/** Longer than any case, including its watchdog. */
const limit = { timeout: 120_000 }

// Each case has its own cluster, and mostly waits.
void describe('shared cases', { concurrency: 4 }, () => {
  for (const file of files) {
    const testCase = load(`${FOLDER}data/${file}`)
    // The Rust runner covers the other fetch modes.
    const mode = (testCase.modes?.[0] ?? 'auto') as string
    void test(`case ${file.replace('.json', '')}, ${mode}`, limit, () => runCase(testCase, mode))
  }

  for (const file of readdirSync(`${FOLDER}wrong`).sort()) {
    const wrong = load(`${FOLDER}wrong/${file}`)
    // Such a case violates the schema, which the Python tests check.
    if (wrong.fails_at === undefined) continue
    void test(`the runner detects a wrong case: ${file.replace('.json', '')}`, limit, async () => {
      const problem = await runCase(wrong.case, 'auto').catch((error: unknown) => error)
      assert.ok(problem instanceof Failure, 'the case should have failed')
      assert.equal(problem.step, wrong.fails_at, problem.message)
      for (const word of [wrong.case.name, ...wrong.says] as string[]) {
        assert.ok(problem.message.includes(word), `${word}: ${problem.message}`)
      }
    })
  }
})

void test('the cases are found', () => {
  assert.ok(files.length >= 25)
})
