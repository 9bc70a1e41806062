/** Takes the actions that Copyset does not have out of a lifecycle configuration. Without them, it deletes no more. */
import { utf8 } from '../../../base/bytes.ts';
import { escapeXml, findText, parseXml, type XmlNode } from '../../../clients/s3/wire/xml.ts';
import { printLine } from '../../../clients/terminal/print.ts';

/** The last two are extensions of MinIO. */
const unsupported = ['Transition', 'NoncurrentVersionTransition', 'DelMarkerExpiration', 'ExpiredObjectAllVersions'];
/** The limit of Amazon S3 for `NewerNoncurrentVersions`, which Copyset shares and MinIO does not. */
const maxKeptVersions = 100;
const notActions = ['ID', 'Status', 'Prefix', 'Filter'];

/** `document` is undefined if no rule remains. `leftOut` describes each action that was taken out. */
export function expiryRules(original: string | undefined): { document: string | undefined; leftOut: string[] } {
  const leftOut: string[] = [];
  if (!original?.trim()) return { document: undefined, leftOut };
  const rules = parseXml(utf8(original)).children.filter(({ name }) => name === 'Rule');
  const kept = rules.flatMap((rule, at) => {
    const note = (action: XmlNode) =>
      leftOut.push(printLine(`${describe(action)} in rule ${findText(rule, 'ID') || at + 1}`));
    const children = supportedIn(rule, note).filter(({ name, children }) => notActions.includes(name) || children[0]);
    return children.some(({ name }) => !notActions.includes(name)) ? [{ ...rule, children }] : [];
  });
  const document = printXml({ name: 'LifecycleConfiguration', text: '', children: kept });
  return { document: kept.length === 0 ? undefined : document, leftOut };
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
