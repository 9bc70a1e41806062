/**
 * Removes stack traces from a log, also inside JSON. They depend on where the project and its packages are, and each
 * line that is added for debugging changes their numbers.
 */
export function withoutStacks(log: string): string {
  return log.replace(/(\n|\\n) {4,}at [^\n\\"]*/g, '');
}
