/**
 * The lifecycle state of a consumer: `new -> running <-> rebalancing -> closing -> closed`.
 *
 * - `new`: created but not started. Nothing has been sent.
 * - `running`: the consumer has an assignment, which may be empty.
 * - `rebalancing`: it is joining its group or waiting for a new assignment.
 * - `closing`: it is flushing commits and leaving its group.
 * - `closed`: all background work has stopped.
 */
export type State = 'new' | 'running' | 'rebalancing' | 'closing' | 'closed'
