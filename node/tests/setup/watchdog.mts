/** Ends a test file that hangs, and its children. As a worker, it runs even if the main thread is blocked. */

import { writeSync } from 'node:fs'
import { parentPort } from 'node:worker_threads'

export type Report =
  | { event: 'start' | 'finish'; name: string }
  | { event: 'spawn' | 'exit'; pid: number }
  | { event: 'limit'; milliseconds: number }

const tests = new Set<string>()
const children = new Set<number>()
let betweenTests = 'the setup of the file'
let timer = setTimeout(expire, 240_000)

function expire(): void {
  for (const name of tests.size > 0 ? tests : [betweenTests]) writeSync(2, `✖ time limit exceeded: ${name}\n`)
  for (const pid of [...children, process.pid]) {
    try {
      process.kill(pid, 'SIGKILL')
    } catch {
      // The child has just exited.
    }
  }
}

parentPort!.on('message', (report: Report) => {
  switch (report.event) {
    case 'start':
      tests.add(report.name)
      timer.refresh()
      break
    case 'finish':
      tests.delete(report.name)
      betweenTests = `the cleanup after "${report.name}"`
      timer.refresh()
      break
    case 'spawn':
      children.add(report.pid)
      break
    case 'exit':
      children.delete(report.pid)
      break
    case 'limit':
      clearTimeout(timer)
      timer = setTimeout(expire, report.milliseconds)
  }
})
