/**
 * A wrapper of a service, such as the object store, or of the catalog must name every method. src/base/wrapper.ts says
 * why.
 */
import type { ArrowFunctionExpression, Function as FunctionNode } from 'oxc-parser';
import { isTestCode, productPath, type Rule, type Source, type Violation } from './source.ts';

const contract = /: (ObjectStore|Checkpoints|KeyStore|LimitCalls|Forwarder|MirrorService|Kv)$/;

export const explicitWrappers: Rule = (sources) =>
  sources.filter(({ path }) => productPath(path) !== undefined && !isTestCode(path)).flatMap(silentWrappers);

function silentWrappers({ path, lines, lineOf, visit }: Source): Violation[] {
  const text = lines.join('\n');
  const textOf = ({ start, end }: { readonly start: number; readonly end: number }) => text.slice(start, end);
  const found: Violation[] = [];
  const check = ({ params, returnType, body }: FunctionNode | ArrowFunctionExpression) => {
    const returned = returnType ? textOf(returnType) : '';
    const isDeclared = returned.startsWith(': Wrapper<');
    const wraps = contract.test(returned) && params.some((each) => textOf(each).endsWith(returned));
    if (!isDeclared && !wraps) return;
    const last = body?.type === 'BlockStatement' ? body.body.at(-1) : body;
    const result = last?.type === 'ReturnStatement' ? last.argument : last;
    const object = result?.type === 'ParenthesizedExpression' ? result.expression : result;
    if (object?.type !== 'ObjectExpression') return;
    if (isDeclared && object.properties.every(({ type }) => type !== 'SpreadElement')) return;
    const message = 'a wrapper must name every method: return a Wrapper of base/wrapper.ts, and use no spread';
    found.push({ path, line: lineOf(object.start), message });
  };
  visit({ FunctionDeclaration: check, FunctionExpression: check, ArrowFunctionExpression: check });
  return found;
}
