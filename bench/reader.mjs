// A plain JavaScript baseline for the Node package: one socket per partition, pipelined requests and one object per record. It
// has no groups, error recovery or memory limits. Unlike the package it does not verify Wire v2 checksums, because Node has no
// native CRC-32C.

import { once } from 'node:events'
import { connect } from 'node:net'

import { measure, options } from './meter.mjs'
import * as wire1 from './wire1.mjs'
import * as wire2 from './wire2.mjs'

function open(address) {
  const at = address.lastIndexOf(':')
  return connect(Number(address.slice(at + 1)), address.slice(0, at)).setNoDelay()
}

/** Sends a v1 request that is longer than a v2 header. A v1 broker responds, and a v2 broker closes the connection. */
async function detectWire(address) {
  const socket = open(address)
  socket.write(wire1.request('NEGOTIATE', { version: 1, features: 'structured_errors_v1' }))
  try {
    await once(socket, 'readable')
    return socket.read() === null ? wire2 : wire1
  } catch (error) {
    if (error.code === 'ECONNRESET') return wire2
    throw error
  } finally {
    socket.destroy()
  }
}

/** Keeps two copies of `request` in flight on a new connection, and yields the payload of each response. */
async function* responses(wire, address, request) {
  const socket = open(address)
  let isReady = wire.handshake === undefined
  socket.write(wire.handshake ?? request)
  socket.write(request)
  let [parts, have] = [[], 0]
  for await (const part of socket) {
    parts.push(part)
    have += part.length
    while (have >= wire.HEADER) {
      if (parts[0].length < wire.HEADER) parts = [Buffer.concat(parts)]
      const end = wire.HEADER + wire.payloadLength(parts[0])
      if (have < end) break
      const all = parts.length === 1 ? parts[0] : Buffer.concat(parts)
      parts = have > end ? [all.subarray(end)] : []
      have -= end
      const payload = all.subarray(wire.HEADER, end)
      if (wire.isError(all)) throw new Error(`${address} returned an error: ${JSON.stringify(String(payload))}`)
      socket.write(request)
      if (isReady) yield payload
      isReady = true
    }
  }
  throw new Error(`${address} closed the connection`)
}

const { brokers, topic, records, batch } = options()
const [bootstrap] = brokers.split(',')
const wire = await detectWire(bootstrap)
const metadata = responses(wire, bootstrap, wire.request('METADATA', { topic }))
const leaders = /leaders=(\S+)/.exec((await metadata.next()).value)[1].split(',')
await metadata.return()
let left = Number(records)
let stop
for (const [partition, leader] of leaders.entries()) {
  const consume = wire.request('CONSUME', { topic, partition, offset: 0, member: 'reader', group: 'reader', batch })
  void (async () => {
    for await (const payload of responses(wire, leader, consume)) {
      left -= wire.decode(payload).length
      if (left <= 0) {
        stop()
        process.exit()
      }
      // Start after the first batch, which is not counted.
      stop ??= measure(left)
    }
  })()
}
