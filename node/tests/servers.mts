/** Local servers that stand for a handler's dependencies. Each ends with its test. */

import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import type { TestContext } from 'node:test'

/** Starts a TCP or HTTP server, and returns its port. */
export async function listen(t: TestContext, server: Server): Promise<number> {
  const sockets: Socket[] = []
  server.on('connection', (socket) => sockets.push(socket.on('error', () => {})))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => {
    server.close()
    for (const socket of sockets) socket.destroy()
  })
  return (server.address() as AddressInfo).port
}

/** Returns a port that refuses connections. A client socket occupies it, so that no other test's server gets it. */
export async function refusingPort(t: TestContext): Promise<number> {
  const socket = connect({ host: '127.0.0.1', port: await listen(t, createServer()), localAddress: '127.0.0.1' })
  await once(socket, 'connect')
  return socket.localPort!
}

function postgresMessage(type: string, body: string): Buffer {
  const message = Buffer.from(`${type}\0\0\0\0${body}`)
  message.writeUInt32BE(message.length - 1, 1)
  return message
}

const READY = postgresMessage('Z', 'I')

/** Answers a query with success, or with the error that has this SQLSTATE. */
export function answerQuery(socket: Socket, code?: string): void {
  const result = code ? postgresMessage('E', `SERROR\0C${code}\0Mfailed\0\0`) : postgresMessage('C', 'INSERT 0 1\0')
  socket.write(Buffer.concat([result, READY]))
}

/** Starts a server that accepts any PostgreSQL login, and leaves the answer to each query to `onQuery`. */
export function fakePostgres(t: TestContext, onQuery: (socket: Socket) => void): Promise<number> {
  const serve = (socket: Socket) => {
    socket.write(Buffer.concat([postgresMessage('R', '\0\0\0\0'), READY]))
    socket.on('data', (data) => {
      // A query starts with a Query or a Parse message.
      if ('QP'.includes(data.toString('ascii', 0, 1))) onQuery(socket)
    })
  }
  return listen(
    t,
    createServer((socket) => socket.once('data', () => serve(socket))),
  )
}
