/** The package offers the Python package's API, with names in camelCase. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'

import * as cursus from 'cursus-consumer'
import * as testing from 'cursus-consumer/testing'

import { camel } from './cases/cases.mjs'
import { PACKAGE } from './support.mjs'

const python = join(PACKAGE, '../python/cursus_consumer')
const stubs = ['_native.pyi', '_cluster.py', 'testing.py']
  .map((file) => readFileSync(join(python, file), 'utf8'))
  .join('\n')

/** Python methods that have no direct counterpart. */
const OWN: Record<string, string[]> = {
  Consumer: ['onAssigned', 'onRevoked', 'onLost'], // these are events
  Batch: ['index', 'count', 'columns'], // use [...batch].indexOf; JavaScript has no Arrow capsule interface
}

function methods(name: string): string[] {
  const classes = stubs.matchAll(new RegExp(`^class (?:Base)?${name}\\b[^]*?(?=^class |^@final|(?![^]))`, 'gm'))
  const found = Array.from(classes, ([text]) =>
    Array.from(text.matchAll(/^ {4}def ([a-z]\w*)/gm), ([, method]) => camel(method!)),
  )
  return found.flat().filter((method) => !OWN[name]?.includes(method))
}

void test('each class has its methods', () => {
  const classes = { ...cursus, ...testing } as unknown as Record<string, { prototype: object }>
  for (const name of [
    'Consumer',
    'Record',
    'Batch',
    'TopicPartition',
    'EmbeddedCluster',
    'TransactionalWriter',
    'Hold',
  ]) {
    const expected = methods(name)
    assert.ok(expected.length > 1, `Python's ${name} has ${expected.join() || 'no methods'}`)
    const missing = expected.filter((method) => !(method in classes[name]!.prototype))
    // The fields of TopicPartition are instance properties, so they are not on the prototype.
    assert.deepEqual(name === 'TopicPartition' ? [] : missing, [], name)
  }
})

void test('the package has the exports of the Python package', () => {
  const exported = /__all__ = \[([^\]]*)\]/.exec(readFileSync(join(python, '__init__.py'), 'utf8'))![1]!
  // Node needs no separate async class, and `Partial` replaces OptionalSettings.
  const names = Array.from(exported.matchAll(/"((?!Async|Base|Optional)[A-Z]\w*)"/g), ([, name]) => name!)
  const types = readFileSync(join(PACKAGE, 'dist/index.d.ts'), 'utf8')
  assert.ok(names.length > 30)
  assert.deepEqual(
    names.filter((name) => !new RegExp(`\\b${name}\\b`).test(types)),
    [],
  )
})
