/**
 * The text of a master key file. Each line is one of these, a comment that begins with `#`, or empty:
 *
 *     current SECRET   the master key for new objects; a line with only a secret means the same
 *     next SECRET      a master key that only decrypts, until every server has it
 *     old SECRET       a master key that only decrypts
 *     name NAME        a named key for SSE-KMS
 */
import { hex } from '../bytes.ts';
import { CopysetError } from '../errors.ts';
import type { Random } from '../random.ts';
import { isDamagedKey, newCheckedKey } from './checked-text.ts';
import { deriveKey } from './cipher.ts';
import { isKeyName } from './key-source.ts';

export type MasterKey = { readonly state: 'current' | 'next' | 'old'; readonly id: string; readonly secret: string };

/** Exactly one key is current. */
export type MasterKeys = { readonly keys: readonly MasterKey[]; readonly names: readonly string[] };

const howToRestore = 'Unless you have just edited the file, restore it from a copy';

/** Throws `request.invalid`. The message never quotes a line, because it may be a secret. */
export function parseMasterKeys(text: string, path: string): MasterKeys {
  const keys: MasterKey[] = [];
  const names: string[] = [];
  const invalid = (problem: string) =>
    new CopysetError('request.invalid', `master key file ${path}: ${problem}. ${howToRestore}`);
  for (const [at, line] of text.split('\n').entries()) {
    if (/^\s*(#|$)/.test(line)) continue;
    const [, word = 'current', value = ''] = /^(?:(current|next|old|name)\s+)?(\S+)$/.exec(line.trim()) ?? [];
    if (word === 'name' && isKeyName(value)) names.push(value);
    else if (isDamagedKey('master', value)) throw invalid(`the key in line ${at + 1} is damaged`);
    else if (word !== 'name' && value.length >= 32) keys.push(masterKey(word as MasterKey['state'], value));
    else
      throw invalid(`line ${at + 1} must be "name NAME", or current, next or old with a key of 32 or more characters`);
  }
  if (keys.filter(({ state }) => state === 'current').length !== 1) throw invalid('exactly one key must be current');
  return { keys, names };
}

export function printMasterKeys({ keys, names }: MasterKeys): string {
  const lines = [
    '# The master keys of a Copyset store. Without them, its encrypted objects cannot be read.',
    ...keys.flatMap(({ state, id, secret }) => [`# ${id}`, `${state} ${secret}`]),
    ...names.map((name) => `name ${name}`),
  ];
  return `${lines.join('\n')}\n`;
}

export function newMasterKeys(random: Random): MasterKeys {
  return { keys: [masterKey('current', newCheckedKey('master', random))], names: [] };
}

/** Adds a next key, unless there is one. */
export function withNextKey({ keys, names }: MasterKeys, random: Random): MasterKeys {
  const hasNext = keys.some(({ state }) => state === 'next');
  return { keys: hasNext ? keys : [masterKey('next', newCheckedKey('master', random)), ...keys], names };
}

/** Makes the next key the current one. It is created if there is none. */
export function rotated(before: MasterKeys, random: Random): MasterKeys {
  const { keys, names } = withNextKey(before, random);
  const next = keys.find(({ state }) => state === 'next');
  const stateOf = (key: MasterKey) => (key === next ? 'current' : key.state === 'current' ? 'old' : key.state);
  return { keys: keys.map((key) => ({ ...key, state: stateOf(key) })), names };
}

export function currentKey({ keys }: MasterKeys): MasterKey {
  return keys.find(({ state }) => state === 'current') as MasterKey;
}

function masterKey(state: MasterKey['state'], secret: string): MasterKey {
  return { state, id: hex(deriveKey(secret, 'copyset master key id v1').subarray(0, 8)), secret };
}
