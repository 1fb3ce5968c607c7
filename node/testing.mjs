// `export *` would also pass on the name 'module.exports', which replaces the exports of a module that re-exports ours.
export { ClusterCommands, EmbeddedCluster, FencedError, Hold, TransactionalWriter } from './dist/testing.js'
