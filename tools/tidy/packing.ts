/** Rejects two ways to pack several fields or assignments into one line, which the formatter would not undo. */
import type { Rule, Source, Violation } from './source.ts';

export const noPacking: Rule = (sources) => sources.flatMap(findPacking);

function findPacking({ path, lines, lineOf, visit }: Source): Violation[] {
  const violations: Violation[] = [];
  const report = (start: number, message: string) => violations.push({ path, line: lineOf(start), message });
  const textOf = (node: { readonly start: number; readonly end: number } | null) =>
    node === null ? '' : lines.join('\n').slice(node.start, node.end);
  visit({
    SpreadElement: ({ argument, start }) => {
      if (argument.type === 'ObjectExpression') report(start, 'a spread object literal: write its fields directly');
    },
    AssignmentExpression: ({ left, right, start }) => {
      if (left.type !== 'ArrayPattern' || right.type !== 'ArrayExpression') return;
      if (!needsOldValue(left.elements.map(textOf), right.elements.map(textOf)))
        report(start, 'several assignments in one: write one per line');
    },
  });
  return violations;
}

/** Whether a value mentions a variable that separate assignments would already have overwritten, as in a swap. */
function needsOldValue(variables: readonly string[], values: readonly string[]): boolean {
  const spaced = (code: string) => ` ${code.match(/[\w#$]+|\S/g)?.join(' ')} `;
  return values.some((value, at) => variables.slice(0, at).some((name) => spaced(value).includes(spaced(name))));
}
