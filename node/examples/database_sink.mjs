// Copies a topic into PostgreSQL exactly once. Set DATABASE_URL, and create these tables.
//
//     CREATE TABLE orders (key bytea, value bytea);
//     CREATE TABLE checkpoints (topic text, partition integer, checkpoint text, PRIMARY KEY (topic, partition));

import { Consumer, isNetworkError } from 'cursus-consumer'
import pg from 'pg'

const LOAD = 'SELECT checkpoint FROM checkpoints WHERE topic = $1 AND partition = $2'
const ADD = 'INSERT INTO checkpoints VALUES ($1, $2, NULL) ON CONFLICT DO NOTHING'
const REPLACE = `UPDATE checkpoints SET checkpoint = $1
                 WHERE topic = $2 AND partition = $3 AND checkpoint IS NOT DISTINCT FROM $4`
const INSERT = 'INSERT INTO orders SELECT * FROM unnest($1::bytea[], $2::bytea[])'
const database = { connectionString: process.env.DATABASE_URL, connectionTimeoutMillis: 10_000, query_timeout: 10_000 }

async function withClient(use) {
  const client = new pg.Client(database).on('error', () => {}) // the query fails too
  try {
    await client.connect()
    return await use(client)
  } finally {
    await client.end() // rolls back an unfinished transaction
  }
}

/** Returns the partition's checkpoint, or null before its first write. */
async function loadCheckpoint({ topic, partition }) {
  const { rows } = await withClient((client) => client.query(LOAD, [topic, partition]))
  return rows[0]?.checkpoint ?? null
}

/** Replaces the checkpoint and inserts the records, in one transaction. */
async function write(batch, { checkpoint, previousCheckpoint }) {
  const { topic, partition } = batch.at(0)
  await withClient(async (client) => {
    await client.query('BEGIN')
    await client.query(ADD, [topic, partition])
    const { rowCount } = await client.query(REPLACE, [checkpoint, topic, partition, previousCheckpoint])
    if (rowCount === 0) throw new Error('the database has another checkpoint')
    await client.query(INSERT, [batch.keys(), batch.values()])
    await client.query('COMMIT')
  })
}

const consumer = new Consumer({ brokers: ['127.0.0.1:9000'], topic: 'orders', groupId: 'database-sink' })
consumer.stopOnSignals()
// A write to a server that has just ended can fail with EPIPE, and one to a former primary fails with 25006.
const unavailableOn = (error) => isNetworkError(error) || ['EPIPE', '25006', '53100'].includes(error.code)
try {
  await consumer.runBatches(write, { loadCheckpoint, maxRecords: 1000, maxWaitMs: 1000, unavailableOn })
} finally {
  await consumer.close()
}
