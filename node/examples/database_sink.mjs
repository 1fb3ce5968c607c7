// Copies a topic into PostgreSQL without duplicates. Set DATABASE_URL, and create these tables.
//
//     CREATE TABLE orders (key bytea, value bytea);
//     CREATE TABLE offsets (topic text, partition integer, next bigint NOT NULL, PRIMARY KEY (topic, partition));

import { Batch, Consumer, isNetworkError } from 'cursus-consumer'
import pg from 'pg'

// The update changes nothing, but locks the row until the transaction ends.
const LOCK = `INSERT INTO offsets VALUES ($1, $2, 0)
              ON CONFLICT (topic, partition) DO UPDATE SET next = offsets.next RETURNING next`
const INSERT = 'INSERT INTO orders SELECT * FROM unnest($1::bytea[], $2::bytea[])'
const ADVANCE = 'UPDATE offsets SET next = greatest(next, $1) WHERE topic = $2 AND partition = $3'
const database = { connectionString: process.env.DATABASE_URL, connectionTimeoutMillis: 10_000, query_timeout: 10_000 }

/** Inserts the records that the database does not have yet, and stores the next offset in the same transaction. */
async function write(batch) {
  const { topic, partition, offset: last } = batch.at(-1)
  const client = new pg.Client(database).on('error', () => {}) // the query fails too
  try {
    await client.connect()
    await client.query('BEGIN')
    const [{ next }] = (await client.query(LOCK, [topic, partition])).rows
    const records = Batch.from([...batch].filter(({ offset }) => offset >= BigInt(next)))
    await client.query(INSERT, [records.keys(), records.values()])
    await client.query(ADVANCE, [last + 1n, topic, partition])
    await client.query('COMMIT')
  } finally {
    await client.end() // rolls back an unfinished transaction
  }
}

const consumer = new Consumer({ brokers: ['127.0.0.1:9000'], topic: 'orders', groupId: 'database-sink' })
consumer.stopOnSignals()
// A write to a server that has just ended can fail with EPIPE, and one to a former primary fails with 25006.
const unavailableOn = (error) => isNetworkError(error) || ['EPIPE', '25006', '53100'].includes(error.code)
try {
  await consumer.runBatches(write, { maxRecords: 1000, maxWaitMs: 1000, unavailableOn })
} finally {
  await consumer.close()
}
