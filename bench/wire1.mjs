// The part of Wire v1 that reader.mjs needs.

export const HEADER = 4

/** Wire v1 needs no handshake. */
export const handshake = undefined

export const payloadLength = (header) => header.readUInt32BE()

export const isError = (frame) => frame.toString('latin1', HEADER, HEADER + 6) === 'ERROR:'

export function request(command, fields) {
  const text = [command, ...Object.entries(fields).map((field) => field.join('='))].join(' ')
  const frame = Buffer.alloc(6 + text.length)
  frame.writeUInt32BE(2 + text.length)
  frame.write(text, 6)
  return frame
}

/** The records of a batch. */
export function decode(frame) {
  let at = 2
  at += 2 + frame.readUInt16BE(at) + 4
  at += 1 + frame[at] + 1 + 16
  const count = frame.readUInt32BE(at)
  at += 4
  const records = new Array(count)
  for (let i = 0; i < count; i++) {
    const offset = frame.readBigUInt64BE(at)
    at += 16
    at += 2 + frame.readUInt16BE(at)
    const keyEnd = at + 2 + frame.readUInt16BE(at)
    const key = frame.subarray(at + 2, keyEnd)
    const valueEnd = keyEnd + 12 + frame.readUInt32BE(keyEnd + 8)
    const value = frame.subarray(keyEnd + 12, valueEnd)
    at = valueEnd + 2 + frame.readUInt16BE(valueEnd) + 12
    at += 2 + frame.readUInt16BE(at)
    records[i] = { offset, key, value }
  }
  return records
}
