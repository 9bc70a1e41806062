/**
 * Injects faults into a volume for tests. A call can fail (`error`), find the volume full, be slow, hang, return a
 * flipped bit (`flip`), or take effect and still fail (`unknown`). Puts are atomic, so a `torn` put has no effect.
 * Operations are named after the methods of `Volume`.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { type Fault, type Faults, withFault } from '../../../base/fault-schedule.ts';
import { holdDuring } from '../../../base/memory/block-memory.ts';
import { runAbortable } from '../../disk/calls.ts';
import type { Volume } from '../volume.ts';

const plain: readonly Fault[] = ['error', 'delay', 'hang'];
const reading: readonly Fault[] = ['flip', ...plain];
const deleting: readonly Fault[] = ['unknown', ...plain];
const putting: readonly Fault[] = ['torn', 'full', ...deleting];

/** The inner volume does not get the signal, so calls continue after an abort. */
export function withVolumeFaults(volume: Volume, faults: Faults): Volume {
  const { schedule } = faults;
  const draw =
    (possible: readonly Fault[]) =>
    <T>(operation: string, work: () => Promise<T>, options?: CallOptions) =>
      withFault(faults, { operation, possible, options }, (fault) => play(operation, fault, work));
  const call = draw(plain);
  const locate = volume.locate?.bind(volume);
  const read: Volume['read'] = (address, range, options) =>
    withFault(faults, { operation: 'read', possible: reading, options }, async (fault) => {
      if (fault !== 'flip') return play('read', fault, () => volume.read(address, range));
      return schedule.flip(await volume.read(address, range));
    });
  return {
    id: volume.id,
    isInEngine: volume.isInEngine,
    get blocks() {
      return volume.blocks;
    },
    get position() {
      return volume.position;
    },
    contents: volume.contents,
    reportDamage: volume.reportDamage?.bind(volume),
    put: (block, options) => {
      const put = () => draw(putting)('put', () => volume.put(block, { replace: options?.replace === true }));
      return runAbortable(() => holdDuring(block.payload, put), options);
    },
    read,
    locate: locate && ((address, range, options) => call('locate', () => locate(address, range), options)),
    stat: (address, options) => call('stat', () => volume.stat(address, { keep: options?.keep === true }), options),
    deleteToken: (options) => call('deleteToken', () => volume.deleteToken(), options),
    delete: (address, options) =>
      draw(deleting)('delete', () => volume.delete(address, { token: options.token }), options),
    list: (query, options) => call('list', () => volume.list(query), options),
    usage: (options) => call('usage', () => volume.usage(), options),
    check: (options) => call('check', () => volume.check(), options),
    close: (options) => volume.close(options),
  };
}

async function play<T>(operation: string, fault: Fault | undefined, work: () => Promise<T>): Promise<T> {
  if (fault === undefined) return work();
  if (fault === 'unknown') await work();
  const code = fault === 'full' ? 'disk.full' : 'disk.io';
  throw new CopysetError(code, `${operation}: injected fault (${fault})`);
}
