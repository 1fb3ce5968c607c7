// Arguments and JSON output of the JavaScript benchmarks, which match those of the other languages.

import { monitorEventLoopDelay } from 'node:perf_hooks'
import { parseArgs } from 'node:util'

export function options() {
  const names = ['brokers', 'topic', 'records', 'group', 'output', 'package']
  const { values, positionals } = parseArgs({
    options: Object.fromEntries(names.map((name) => [name, { type: 'string' }])),
    allowPositionals: true,
  })
  return { ...values, program: positionals[0], work: positionals[1] }
}

/** Starts a measurement, and returns a function that ends and prints it. `created` is when the consumer was created. */
export function measure(records, created) {
  const delay = monitorEventLoopDelay({ resolution: 1 })
  delay.enable()
  const [before, begun] = [process.resourceUsage(), performance.now()]
  return () => {
    const [seconds, now] = [(performance.now() - begun) / 1000, process.resourceUsage()]
    delay.disable()
    const measured = {
      records,
      seconds,
      start_seconds: created && (begun - created) / 1000,
      user_seconds: (now.userCPUTime - before.userCPUTime) / 1e6,
      system_seconds: (now.systemCPUTime - before.systemCPUTime) / 1e6,
      page_faults: now.minorPageFault - before.minorPageFault,
      waits: now.voluntaryContextSwitches - before.voluntaryContextSwitches,
      peak_bytes: now.maxRSS * 1024,
      loop_delay_p99_ms: delay.percentile(99) / 1e6,
    }
    console.log(JSON.stringify(measured))
  }
}
