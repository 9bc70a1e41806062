/** Rewrites the text of a policy so that it keeps its meaning. A policy that needs no change keeps its text. */
import { CopysetError } from '../../../base/errors.ts';

/** The first releases accepted a name twice in one object, and enforced the last one, as `JSON.parse` does. */
export function withoutRepeatedNames(policy: string): string {
  const rewritten = JSON.stringify(parse(policy));
  return countColons(rewritten) === countColons(policy) ? policy : rewritten;
}

/** Each name in an object has one colon outside the strings. */
function countColons(json: string): number {
  let [colons, isInString] = [0, false];
  for (let at = 0; at < json.length; at++) {
    if (json[at] === '\\') at++;
    else if (json[at] === '"') isInString = !isInString;
    else if (json[at] === ':' && !isInString) colons++;
  }
  return colons;
}

type Statement = Record<string, unknown>;

/**
 * Makes each statement that covers a renamed action of the admin API cover its new name. A stored policy may name
 * unknown actions, so a `Deny` would otherwise end silently.
 */
export function withRenamedActions(policy: string, newNames: Readonly<Record<string, string>>): string {
  const document = parse(policy) as { Statement?: Statement | Statement[] };
  let isChanged = false;
  for (const statement of [document.Statement ?? []].flat()) {
    const element = statement.Action === undefined ? 'NotAction' : 'Action';
    const patterns = [statement[element]].flat().filter((each) => typeof each === 'string');
    const covers = (action: string) => patterns.some((pattern) => /^admin:/i.test(pattern) && matches(pattern, action));
    const renamed = Object.entries(newNames).filter(([before, after]) => covers(before) && !covers(after));
    if (renamed.length === 0) continue;
    const isOldName = (pattern: string) => renamed.some(([before]) => before.toLowerCase() === pattern.toLowerCase());
    statement[element] = [...patterns.filter((pattern) => !isOldName(pattern)), ...renamed.map(([, after]) => after)];
    isChanged = true;
  }
  return isChanged ? JSON.stringify(document) : policy;
}

/** `*` stands for any text and `?` for one character. The case does not count. */
function matches(pattern: string, action: string): boolean {
  const name = action.toLowerCase();
  // These are the lengths of the beginnings of the name that the pattern has matched so far, in ascending order.
  let lengths = [0];
  for (const wanted of pattern.toLowerCase()) {
    const [shortest] = lengths;
    if (shortest === undefined) return false;
    lengths =
      wanted === '*'
        ? Array.from({ length: name.length + 1 - shortest }, (_, at) => shortest + at)
        : lengths.filter((at) => at < name.length && (wanted === '?' || wanted === name[at])).map((at) => at + 1);
  }
  return lengths.includes(name.length);
}

function parse(policy: string): unknown {
  try {
    return JSON.parse(policy);
  } catch (cause) {
    throw new CopysetError('format.damaged', 'its policy is not JSON', { cause });
  }
}
