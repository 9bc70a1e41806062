/**
 * A simple model of `cp`, `mv` and `sync`. It says which source belongs where, and judges the state after a command.
 *
 * Places are written as `file:NAME` and `object:NAME`.
 */
import { expect } from 'vitest';

export type State = {
  /** The content of all regular files and objects. */
  readonly stored: ReadonlyMap<string, string>;
  /** What each symbolic link leads to: a content, `directory` or `nothing`. */
  readonly links: ReadonlyMap<string, string>;
  /** Files whose names are not UTF-8. */
  readonly badNames: readonly string[];
};

export type Command = {
  readonly verb: 'cp' | 'mv' | 'cp -r' | 'mv -r' | 'sync' | 'sync --delete';
  readonly from: string;
  readonly to: string;
  /** Files and folders whose names end with this are excluded. */
  readonly excluded: string | undefined;
  readonly dryRun: boolean;
};

export type Outcome = { readonly code: number; readonly hadFaults: boolean };

/** `from` and `to` are whole places. `isPossible` is false if the copy must or may fail. */
type Pair = { readonly from: string; readonly to: string; readonly content: string; readonly isPossible: boolean };

export function judge(command: Command, { before, after }: Record<'before' | 'after', State>, outcome: Outcome): void {
  const { verb, from, to, dryRun } = command;
  const overlaps = isRecursive(command) ? isWithin(from, to) || isWithin(to, from) : from === to;
  if (overlaps) expect(outcome.code, 'an overlap is refused').toBe(2);
  if (overlaps || dryRun) {
    expect(after).toEqual(before);
    return;
  }

  const pairs = pairsOf(command, before);
  const isCopied = (pair: Pair) => after.stored.get(pair.to) === pair.content;
  const unreadable = unreadableSources(command, before);
  const extra = verb === 'sync --delete' ? extraPlaces(command, before, pairs) : [];
  // A download that an extra file obstructs runs after the deletions.
  const isObstructed = ({ to }: Pair) =>
    to.startsWith('file:') && extra.some((place) => isWithin(place, to) || isWithin(to, place));
  const mayDeleteExtra =
    pairs.length > 0 && unreadable.length === 0 && pairs.every((pair) => isCopied(pair) || isObstructed(pair));
  for (const place of new Set([...placesOf(before), ...placesOf(after)])) {
    if (identityOf(before, place) === identityOf(after, place)) continue;
    const isAsked = placesOf(after).includes(place)
      ? pairs.some((pair) => pair.to === place && isCopied(pair))
      : (verb.startsWith('mv') && pairs.some((pair) => pair.from === place && isCopied(pair))) ||
        (mayDeleteExtra && extra.includes(place));
    expect(isAsked, `${place} was changed or deleted, which nobody asked for`).toBe(true);
  }
  expect(after.badNames).toEqual(before.badNames);

  if (outcome.code === 0) {
    expect(unreadable, 'exit code 0 although these could not be read').toEqual([]);
    expect(
      pairs.filter((pair) => !isCopied(pair)),
      'exit code 0 although these were not copied',
    ).toEqual([]);
    const withoutMarkers = extra.filter((place) => !place.endsWith('/')); // those of existing directories may stay
    const doomed = [...(verb.startsWith('mv') ? pairs.map((pair) => pair.from) : []), ...withoutMarkers];
    expect(
      doomed.filter((place) => after.stored.has(place)),
      'exit code 0 although these are left',
    ).toEqual([]);
  }
  if (!outcome.hadFaults) {
    const missed = pairs.filter((pair) => pair.isPossible && !isCopied(pair));
    expect(missed, 'these could have been copied').toEqual([]);
    const hasOddTarget = verb === 'sync --delete' && unreadableSources({ ...command, from: to }, after).length > 0;
    const isEasy = pairs.length > 0 && pairs.every((pair) => pair.isPossible) && unreadable.length === 0;
    if (isEasy && !hasOddTarget) expect(outcome.code, 'nothing was in the way').toBe(0);
  }
}

function isRecursive({ verb }: Command): boolean {
  return verb !== 'cp' && verb !== 'mv';
}

function isWithin(inner: string, outer: string): boolean {
  return `${inner}/`.startsWith(`${outer}/`);
}

function placesOf({ stored, links }: State): string[] {
  return [...stored.keys(), ...links.keys()];
}

/** A link stays the same link when the file behind it changes. */
function identityOf({ stored, links }: State, place: string): string | undefined {
  return links.has(place) ? 'link' : stored.get(place);
}

function isSelected(command: Command, place: string, root = command.from): boolean {
  if (!isRecursive(command)) return place === root;
  const isExcluded = command.excluded !== undefined && `${place}/`.includes(`${command.excluded}/`);
  return place.startsWith(`${root}/`) && !isExcluded;
}

function pairsOf(command: Command, before: State): Pair[] {
  const linked = [...before.links].filter(([, content]) => content !== 'directory' && content !== 'nothing');
  const pairs = [...before.stored, ...linked]
    .filter(([place]) => isSelected(command, place))
    .map(([from, content]) => ({ from, content, to: command.to + from.slice(command.from.length) }));
  const places = [...placesOf(before), ...before.badNames, ...pairs.map(({ to }) => to)];
  const canBeFile = (to: string) =>
    to.split('/').every((name) => !['', '.', '..'].includes(name)) &&
    before.links.get(to) !== 'directory' &&
    !places.some((place) => place !== to && (isWithin(place, to) || isWithin(to, place)));
  return pairs.map((pair) => ({ ...pair, isPossible: pair.to.startsWith('object:') || canBeFile(pair.to) }));
}

function unreadableSources(command: Command, { links, badNames }: State): string[] {
  const dangling = [...links].filter(([, content]) => content === 'nothing').map(([place]) => place);
  return [...dangling, ...badNames].filter((place) => isSelected(command, place));
}

/** What lies below a skipped link to a directory is unknown, so it is not extra. */
function extraPlaces(command: Command, before: State, pairs: readonly Pair[]): string[] {
  const skipped = [...before.links.keys()].filter((link) => before.links.get(link) === 'directory');
  return placesOf(before).filter((place) => {
    const source = command.from + place.slice(command.to.length);
    const mayExist =
      pairs.some(({ to }) => to === place) ||
      skipped.some((link) => isSelected(command, link) && isWithin(source, link));
    return isSelected(command, place, command.to) && !mayExist;
  });
}
