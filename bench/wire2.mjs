// The part of Wire v2 that reader.mjs needs. core/wire/src/binary describes the layouts.

export const HEADER = 32

const VERSION = 2
const COMMANDS = { CONSUME: 11, METADATA: 44, NEGOTIATE: 46 }
const [NEGOTIATION, REQUEST] = [1, 3]
const STATUS_ERROR = 2
const [TIMESTAMP, PRODUCER, KEY] = [1, 2, 4]
const EMPTY = Buffer.alloc(0)

const u16 = (number) => Buffer.from([number >>> 8, number])
const u32 = (number) => Buffer.concat([u16(number >>> 16), u16(number)])
const str = (text) => Buffer.concat([u32(Buffer.byteLength(text)), Buffer.from(text)])

/** Bit by bit, which is fast enough for one request per connection. */
function crc32c(bytes) {
  let crc = -1
  for (const byte of bytes) {
    crc ^= byte
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0)
  }
  return ~crc >>> 0
}

function frame(kind, command, parts) {
  const [header, payload] = [Buffer.alloc(HEADER), Buffer.concat(parts)]
  header.write('CRS2')
  header.writeUInt16BE(VERSION, 4)
  header[6] = kind
  header[7] = kind === REQUEST ? 1 : 0 // Flags: no compression.
  header.writeUInt16BE(COMMANDS[command], 8)
  header.writeBigUInt64BE(1n, 12) // Request ids need not be unique.
  header.writeUInt32BE(payload.length, 20)
  header.writeUInt32BE(payload.length, 24)
  header.writeUInt32BE(crc32c(payload), 28)
  return Buffer.concat([header, payload])
}

/** Offers version 2 without compression. */
export const handshake = frame(NEGOTIATION, 'NEGOTIATE', [u16(VERSION), u16(VERSION), u16(1), Buffer.from([0])])

export const payloadLength = (header) => header.readUInt32BE(20)

export const isError = (header) => header.readUInt16BE(10) === STATUS_ERROR

export function request(command, fields) {
  const pairs = Object.entries(fields)
  const head = [Buffer.from('CRQ2'), u16(VERSION), u16(0), u16(pairs.length)]
  return frame(REQUEST, command, [...head, ...pairs.flat().map(String).map(str)])
}

/** The records of a batch. */
export function decode(batch) {
  const topicAndPartition = 4 + batch.readUInt32BE(8) + 4
  let at = 8 + topicAndPartition
  at += 4 + batch.readUInt32BE(at) + 16
  const records = new Array(batch.readUInt32BE(at))
  at += 4
  for (let i = 0; i < records.length; i++) {
    const end = at + 4 + batch.readUInt32BE(at)
    const present = batch[at + 13]
    at += 14 + topicAndPartition
    const offset = batch.readBigUInt64BE(at)
    const value = batch.subarray(at + 12, at + 12 + batch.readUInt32BE(at + 8))
    at += 12 + value.length
    if (present & TIMESTAMP) at += 8
    if (present & PRODUCER) at += 4 + batch.readUInt32BE(at) + 16
    const key = present & KEY ? batch.subarray(at + 4, at + 4 + batch.readUInt32BE(at)) : EMPTY
    records[i] = { offset, key, value }
    at = end
  }
  return records
}
