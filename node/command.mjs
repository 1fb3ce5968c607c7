#!/usr/bin/env node
// Starts the `cursus-consumer` command, which is part of the addon.

import './dist/engine/addon.js'
import native from './native.cjs'

// Node's own handlers would end the process before the command has committed and left its group. Removing the last
// listener of a signal uninstalls them.
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.on(signal, () => {})
  process.removeAllListeners(signal)
}
process.exitCode = native.runCommand(process.argv.slice(2))
