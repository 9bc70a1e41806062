/**
 * The wording of a message may change at any time, so no code may search it. This rule has no type information, so it
 * recognizes a message by the name of its variable or field.
 */
import type { Node } from 'oxc-parser';
import { isTestCode, productPath, type Rule, type Source, type Violation } from './source.ts';

/** The files that read the messages of other programs, each with the reason. */
const foreignMessages: Readonly<Record<string, string>> = {
  'store/migrations/records/to-level-11.ts': 'Earlier releases stored some causes only as text.',
  'base/encryption/transit.ts': 'Vault has one status for several failures.',
  'clients/admin/remote-transport.ts': 'Node.js reports some errors of OpenSSL only as EPROTO.',
  'clients/balancer/nginx.ts': 'nginx prints its version as text.',
  'clients/webhdfs/failure.ts': 'HDFS reports many failures as a plain IOException.',
  'store/kv/etcd/control.ts': 'The status of etcd lists its alarms as text.',
  'store/kv/etcd/endpoint.ts': 'etcd has one gRPC code for several failures.',
  'store/managed-etcd/open-store.ts': 'gRPC has no code for a rejected certificate.',
  'store/managed-etcd/site-calls.ts': 'Node.js reports some errors of OpenSSL only as EPROTO.',
};

const messageName = /(message|reason|problem|details?|summary|advice|hint|warning|failure|errors?|stderr)$/i;
const searches = ['includes', 'startsWith', 'endsWith', 'indexOf', 'search', 'match', 'matchAll'];
/** This file omits a generic hint if the message already quotes a command, whatever its wording is. */
const commandSearch = { path: 'src/cli/common/report-error.ts', markup: '`copyset ' };
const instead = 'do not decide by the wording of a message: send a code beside it, or see tools/tidy/wording.ts';

export const noTestsOfWording: Rule = (sources) => sources.filter(isChecked).flatMap(testsOfWording);

function isChecked({ path }: Source): boolean {
  const name = path.startsWith('deploy/') ? path : productPath(path);
  return name !== undefined && !isTestCode(path) && !Object.hasOwn(foreignMessages, name);
}

function testsOfWording({ path, visit, lineOf }: Source): Violation[] {
  const starts: number[] = [];
  visit({
    CallExpression: ({ callee, arguments: [first], start }) => {
      if (callee.type !== 'MemberExpression' || callee.property.type !== 'Identifier') return;
      if (path === commandSearch.path && first?.type === 'Literal' && first.value === commandSearch.markup) return;
      const { name } = callee.property;
      if (searches.includes(name) && isMessage(callee.object)) starts.push(start);
      if (['test', 'exec'].includes(name) && isMessage(first)) starts.push(start);
      if (['replace', 'replaceAll', 'split'].includes(name) && isMessage(callee.object) && hasWord(first))
        starts.push(start);
    },
    BinaryExpression: ({ operator, left, right, start }) => {
      if (['===', '!=='].includes(operator) && isMessage(left) && isPhrase(right)) starts.push(start);
    },
  });
  return starts.map((start) => ({ path, line: lineOf(start), message: instead }));
}

function isMessage(node: Node | undefined): boolean {
  if (node === undefined) return false;
  const { type } = node;
  if (type === 'Identifier' || type === 'PrivateIdentifier') return messageName.test(node.name);
  if (type === 'MemberExpression') return isMessage(node.property);
  if (type === 'ChainExpression' || type === 'ParenthesizedExpression' || type === 'TSAsExpression')
    return isMessage(node.expression);
  if (type === 'LogicalExpression' || type === 'BinaryExpression') return isMessage(node.left) || isMessage(node.right);
  if (type !== 'CallExpression') return false;
  if (node.callee.type === 'MemberExpression') return isMessage(node.callee.object);
  return node.callee.type === 'Identifier' && node.callee.name === 'String' && isMessage(node.arguments[0]);
}

/** Code may change the punctuation and the line breaks of a message. */
function hasWord(node: Node | undefined): boolean {
  return node?.type === 'Literal' && /[a-z]{3}/i.test(String(node.value));
}

/** A single word is a code. */
function isPhrase(node: Node): boolean {
  return node.type === 'Literal' && String(node.value).includes(' ');
}
