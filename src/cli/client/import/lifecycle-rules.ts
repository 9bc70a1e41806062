/** Turns the lifecycle rules of any S3 service into those that Copyset accepts. */
import { utf8 } from '../../../base/bytes.ts';
import { childrenOf, escapeXml, findText, parseXml, type XmlNode } from '../../../clients/s3/wire/xml.ts';
import { printLine } from '../../../clients/terminal/print.ts';
import { coldClass } from '../../../contracts/s3/storage-class.ts';

/** These are extensions of MinIO. */
const unsupported = ['DelMarkerExpiration', 'ExpiredObjectAllVersions'];
/** The limit of Amazon S3 for `NewerNoncurrentVersions`, which Copyset shares and MinIO does not. */
const maxKeptVersions = 100;
const notActions = ['ID', 'Status', 'Prefix', 'Filter'];
/** The transitions, and the elements that have their ages. */
const ageNames = new Map([
  ['Transition', 'Days'],
  ['NoncurrentVersionTransition', 'NoncurrentDays'],
]);

type Rules = {
  /** Undefined if no rule remains. */
  readonly document: string | undefined;
  /** Describes each action that was taken out because Copyset has nothing like it. */
  readonly leftOut: readonly string[];
  /** Describes each transition that a cold placement could follow, whether the document has it or not. */
  readonly transitions: readonly string[];
};

export function acceptedRules(original: string | undefined, { withTransitions }: { withTransitions: boolean }): Rules {
  const leftOut: string[] = [];
  const transitions: string[] = [];
  const rules = original?.trim() ? childrenOf(parseXml(utf8(original)), 'Rule') : [];
  const kept = rules.flatMap((rule, at) => {
    const inRule = (action: XmlNode) => printLine(`${describe(action)} in rule ${findText(rule, 'ID') || at + 1}`);
    const supported = supportedIn(rule, (action) => leftOut.push(inRule(action))).filter(
      ({ name, children }) => notActions.includes(name) || children[0],
    );
    const moves = supported.filter(({ name }) => ageNames.has(name));
    transitions.push(...moves.map(inRule));
    const children = [...supported.filter((each) => !moves.includes(each)), ...(withTransitions ? toCold(moves) : [])];
    return children.some(({ name }) => !notActions.includes(name)) ? [{ ...rule, children }] : [];
  });
  const document = printXml({ name: 'LifecycleConfiguration', text: '', children: kept });
  return { document: kept.length === 0 ? undefined : document, leftOut, transitions };
}

/** A bucket has only one cold placement, so the earliest transition of each kind leads there. */
function toCold(moves: readonly XmlNode[]): XmlNode[] {
  return [...ageNames].flatMap(([name, ageName]) => {
    const timeOf = (move: XmlNode) => Number(findText(move, ageName) ?? Date.parse(findText(move, 'Date') ?? '')) || 0;
    const [first] = moves.filter((move) => move.name === name).sort((left, right) => timeOf(left) - timeOf(right));
    if (first === undefined) return [];
    const children = first.children.filter((child) => child.name !== 'StorageClass');
    // A service may leave out an age of 0 days.
    if ((findText(first, ageName) ?? findText(first, 'Date')) === undefined)
      children.push({ name: ageName, text: '0', children: [] });
    return [{ ...first, children: [...children, { name: 'StorageClass', text: coldClass, children: [] }] }];
  });
}

function supportedIn({ children }: XmlNode, note: (action: XmlNode) => void): XmlNode[] {
  return children.flatMap((child) => {
    if (!unsupported.includes(child.name) && keptVersions(child) <= maxKeptVersions)
      return [{ ...child, children: supportedIn(child, note) }];
    if (child.text !== 'false') note(child);
    return [];
  });
}

function keptVersions(action: XmlNode): number {
  return Number(findText(action, 'NewerNoncurrentVersions') ?? 0);
}

function describe(action: XmlNode): string {
  if (keptVersions(action) > maxKeptVersions) return `${action.name} that keeps more than ${maxKeptVersions} versions`;
  const storageClass = findText(action, 'StorageClass');
  return storageClass ? `${action.name} to ${storageClass}` : action.name;
}

function printXml({ name, text, children }: XmlNode): string {
  return `<${name}>${children.length === 0 ? escapeXml(text) : children.map(printXml).join('')}</${name}>`;
}
