/** Converts between the XML of the S3 API and values in the form that the AWS CLI prints and accepts. */
import { ApiError } from './request.ts';

/** Keys may contain control characters that XML forbids. Listings encode them, but other responses do not. */
const forbidden = /[^\P{Cc}\t\n\r\x7f-\x9f]|[\ufffe\uffff]|&#(?:x0*1?[\da-f]|0*(?:[12]?\d|3[01]));/giu;

export function parseXml(text: string): Element {
  const legal = text
    .trimStart()
    .replace(forbidden, (found) => (/^&#(x0*[9ad]|0*(9|10|13));$/i.test(found) ? found : '\ufffd'));
  const parsed = new DOMParser().parseFromString(legal, 'application/xml');
  if (parsed.querySelector('parsererror') !== null) throw new ApiError(0, 'unknown', 'The response is not valid XML');
  return parsed.documentElement;
}

export function childrenOf(parent: Element, ...names: readonly string[]): Element[] {
  return [...parent.children].filter(({ localName }) => names.includes(localName));
}

/** The text of the first child with this name, or an empty string. */
export function textOf(parent: Element, name: string): string {
  return childrenOf(parent, name)[0]?.textContent ?? '';
}

/** The name of the array for each element that may be repeated in its parent. */
const arrayNames: Readonly<Record<string, string>> = {
  'And/Tag': 'Tags',
  'BlockedEncryptionTypes/EncryptionType': 'EncryptionType',
  'CORSConfiguration/CORSRule': 'CORSRules',
  'CORSRule/AllowedHeader': 'AllowedHeaders',
  'CORSRule/AllowedMethod': 'AllowedMethods',
  'CORSRule/AllowedOrigin': 'AllowedOrigins',
  'CORSRule/ExposeHeader': 'ExposeHeaders',
  'LifecycleConfiguration/Rule': 'Rules',
  'Rule/NoncurrentVersionTransition': 'NoncurrentVersionTransitions',
  'Rule/Transition': 'Transitions',
  'ServerSideEncryptionConfiguration/Rule': 'Rules',
};

export function fromXml(parent: Element): Record<string, unknown> {
  const fields: Record<string, unknown> = {};
  for (const child of parent.children) {
    const arrayName = arrayNames[`${parent.localName}/${child.localName}`];
    if (arrayName === undefined) fields[child.localName] = valueIn(child);
    else fields[arrayName] = [...((fields[arrayName] as unknown[] | undefined) ?? []), valueIn(child)];
  }
  return fields;
}

function valueIn(element: Element): unknown {
  const { localName: name, textContent: text } = element;
  if (element.childElementCount > 0 || name === 'Filter' || name === 'And') return fromXml(element);
  if (/Days|Years|Versions|ObjectSize|Seconds/.test(name)) return Number(text);
  return name === 'ExpiredObjectDeleteMarker' || name === 'BucketKeyEnabled' ? text === 'true' : text;
}

/** An array becomes one element for each item, and an undefined value is left out. */
export function toXml(name: string, value: unknown): string {
  if (value === undefined || value === null) return '';
  if (Array.isArray(value)) return value.map((item) => toXml(name, item)).join('');
  if (typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean')
    return `<${name}>${String(value).replace(/[<>&\r\n\t]/g, (each) => `&#${each.charCodeAt(0)};`)}</${name}>`;
  const repeated = Object.entries(arrayNames).filter(([path]) => path.startsWith(`${name}/`));
  const elementName = (field: string) => repeated.find(([, array]) => array === field)?.[0].split('/')[1] ?? field;
  const children = Object.entries(value).map(([field, child]) => toXml(elementName(field), child));
  return `<${name}>${children.join('')}</${name}>`;
}
