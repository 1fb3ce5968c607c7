/**
 * Loads the addon before anything uses it, to explain a failure. The generated loader blames every one on a bug in npm.
 *
 * @module
 */

try {
  // eslint-disable-next-line @typescript-eslint/no-require-imports -- an import's error cannot be caught
  require('../../native.cjs')
} catch (error) {
  const message =
    `cannot load the addon of cursus-consumer for ${process.platform}-${process.arch}: ` +
    'run `npm ci --include=optional` on this system instead of copying node_modules to it, ' +
    'or install from git if the platform has no prebuilt addon'
  throw new Error(message, { cause: error })
}

export {}
