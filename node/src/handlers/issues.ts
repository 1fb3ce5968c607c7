/**
 * Reads a validator's `issues`, which zod, valibot and others give in the form of the Standard Schema.
 *
 * @module
 */

export interface Issue {
  readonly message: string
  /** Each segment is a key, or an object that has one. */
  readonly path?: unknown
}

/** Returns an error's issues, or none if it has no such list. */
export function issuesOf(error: object): Issue[] {
  const { issues } = error as { issues?: unknown }
  return Array.isArray(issues) && issues.every(isIssue) ? issues : []
}

/** Returns each issue's path and message, to replace an error's message, or `undefined` if it has no issues. */
export function describeIssues(error: Error): string | undefined {
  const issues = issuesOf(error)
  if (issues[0] === undefined) return undefined
  // The engine joins the lines, after it has masked the rest of each one that names a credential.
  const list = issues.map(describeIssue).join(';\n')

  // zod's message is the issues as indented JSON, and valibot's is the first one. An application's may say more.
  const { message } = error
  const isJson = message.startsWith('[') && message.includes(JSON.stringify(issues[0].message))
  const repeats = isJson || message === issues[0].message || message === ''
  return repeats ? list : `${message} [${list}]`
}

function describeIssue({ message, path }: Issue): string {
  if (!Array.isArray(path) || path.length === 0) return message
  const keys = path.map((segment: unknown) =>
    Object(segment) === segment ? (segment as { key: unknown }).key : segment,
  )
  return `${keys.map(String).join('.')}: ${message}`
}

function isIssue(value: unknown): value is Issue {
  return typeof (Object(value) as Partial<Issue>).message === 'string'
}
