import { CopysetError } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import { type Command, type CommandContext, exitCodes } from '../../../clients/terminal/command.ts';
import { printBytes, printLine } from '../../../clients/terminal/print.ts';
import type { ObjectPath } from '../../../contracts/admin/contract.ts';
import type { BlockCopies, BlockPlacement, LostObject } from '../../../contracts/admin/object-data.ts';
import { printS3Location } from '../../common/s3-location.ts';
import { defineCommand } from '../options/table.ts';

const objectArgument = { name: 'object', text: 'BUCKET/KEY' } as const;

const objectLocations = defineCommand({
  name: 'object locations',
  text: 'show every block of an object and the volumes that hold it',
  arguments: [objectArgument],
  options: ['versionId', 'dir', 'json'],
  run: async ({ args: [object = ''], options }, context) => {
    const version = { ...parseObjectPath(object), versionId: options.versionId };
    await printBlockCopies(context.connect(options.dir).objectLocations(version), context);
    return exitCodes.ok;
  },
});

const objectVerify = defineCommand({
  name: 'object verify',
  text: 'read and verify every copy or fragment of an object',
  arguments: [objectArgument],
  options: ['versionId', 'dir', 'json'],
  run: async ({ args: [object = ''], options }, context) => {
    const version = { ...parseObjectPath(object), versionId: options.versionId };
    const states = await printBlockCopies(context.connect(options.dir).verifyObject(version), context);
    const summary = [...states].map(([state, count]) => `${count} ${state}`).join(', ');
    context.terminal.err(`copies: ${summary || 'none, because the object is empty'}\n`);
    return [...states.keys()].every((state) => state === 'good') ? exitCodes.ok : exitCodes.notMet;
  },
});

const objectLost = defineCommand({
  name: 'object lost',
  text: 'list the objects that cannot be read; run `scrub` first to find corrupt copies that nobody has read yet',
  arguments: [],
  options: ['dir', 'json'],
  run: async ({ options }, { connect, output }) => {
    let isAnyLost = false;
    for await (const object of connect(options.dir).lostObjects({})) {
      output.value(object, () => `${describeLostObject(object)}\n`);
      isAnyLost = true;
    }
    if (!isAnyLost && !output.lines) output.note('No object is known to be lost.');
    return isAnyLost ? exitCodes.notMet : exitCodes.ok;
  },
});

export function describeLostObject(object: LostObject): string {
  const version = object.versionId === undefined ? '' : `, version ${object.versionId}`;
  return `${printLine(printS3Location(object))} (${printBytes(object.bytes)}${version})`;
}

/** Parses `bucket/key` and `s3://bucket/key`. */
function parseObjectPath(text: string): ObjectPath {
  const path = text.replace(/^s3:\/\//, '');
  const slash = path.indexOf('/');
  if (slash < 1 || slash === path.length - 1) {
    throw new CopysetError('request.invalid', `"${text}" is not an object; expected BUCKET/KEY`);
  }
  return { bucket: path.slice(0, slash), key: path.slice(slash + 1) };
}

/**
 * Prints the copies of each block as they arrive, because an object can have very many blocks. Returns the number of
 * copies in each state.
 */
async function printBlockCopies(
  blocks: AsyncIterable<BlockCopies>,
  { output }: CommandContext,
): Promise<ReadonlyMap<string, number>> {
  const states = new Map<string, number>();
  for await (const block of blocks) {
    output.value(block, () => describe(block));
    for (const { state } of block.copies) states.set(state, (states.get(state) ?? 0) + 1);
  }
  return states;
}

function describe({ block, digest, holds, fromByte, bytes, placement, copies }: BlockCopies): string {
  const what = holds === 'manifest' ? 'manifest' : `from byte ${fromByte}`;
  const where = copies.map(({ state, path, kind, domain, reason, fragment }) => {
    const part = fragment === undefined ? '' : `${fragment.holds} ${fragment.index}`.padEnd(11);
    const place = path === '' ? `(${reason})` : `${path}  (${kind} at ${domain}: ${reason})`;
    return `    ${state.padEnd(11)}  ${part}${place}\n`;
  });
  const tool = block.endsWith('12') ? 'sha256sum' : 'b3sum';
  return [`${tool} ${digest}  ${what}, ${printBytes(bytes)}\n`, `    ${describePlacement(placement)}\n`, ...where].join(
    '',
  );
}

function describePlacement(placement: BlockPlacement): string {
  const { rule, erasure, copies, partition, spread, movesTo, repairSinceMs } = placement;
  const form = erasure === undefined ? counted(copies, 'copy', 'copies') : `${erasure} fragments`;
  // In a trial, a volume is its own domain of the level `disk`, although it shares the device with others.
  const apart = copies === 1 ? '' : `, each on its own ${spread === 'disk' ? 'volume' : spread}`;
  return [
    `${form}, placement ${rule}, partition ${partition}${apart}`,
    ...(movesTo === undefined ? [] : [`the object will move to ${movesTo}`]),
    ...(repairSinceMs === undefined ? [] : [`waits for repair since ${new Date(repairSinceMs).toISOString()}`]),
  ].join('; ');
}

export const objectCommands: readonly Command[] = [objectLocations, objectVerify, objectLost];
