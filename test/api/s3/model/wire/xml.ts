/** Reads and writes XML without the server's code, so that an error there cannot hide here. */

/** The content of each element with this name; `name` may contain alternatives, such as `A|B`. */
export function insides(document: string, name: string): string[] {
  return [...document.matchAll(new RegExp(`<(${name})(?: [^>]*)?>(.*?)</\\1>`, 'gs'))].map((match) => match[2] ?? '');
}

export function textOf(document: string, name: string): string | undefined {
  const [inside] = insides(document, name);
  return inside === undefined ? undefined : unescaped(inside);
}

export function textsOf(document: string, name: string): string[] {
  return insides(document, name).map(unescaped);
}

const named: Readonly<Record<string, string>> = { lt: '<', gt: '>', quot: '"', apos: "'", amp: '&' };

function unescaped(text: string): string {
  return text.replace(/&(?:#x([0-9a-f]+)|#(\d+)|(\w+));/gi, (_, hex?: string, decimal?: string, name = '') => {
    if (hex !== undefined) return String.fromCodePoint(Number.parseInt(hex, 16));
    return decimal === undefined ? (named[name] ?? '?') : String.fromCodePoint(Number(decimal));
  });
}

export function element(name: string, inside: string): string {
  return `<${name}>${inside}</${name}>`;
}

export function escaped(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
}
