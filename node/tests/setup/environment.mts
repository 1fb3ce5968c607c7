/** Keeps the developer's variables from the tests and the programs that they start. */

const REMOVED = [
  /^(CURSUS_CONSUMER_|OTEL_|PG)/,
  // In a terminal, the test runner sets FORCE_COLOR itself.
  /^(FORCE|NO)_COLOR$/,
  /^NODE_(DEBUG|DISABLE_COLORS|ENV|NO_WARNINGS|OPTIONS|USE_ENV_PROXY)$/,
  // No test downloads anything.
  /proxy$/i,
]

for (const name of Object.keys(process.env)) {
  if (REMOVED.some((pattern) => pattern.test(name))) Reflect.deleteProperty(process.env, name)
}
