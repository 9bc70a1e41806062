/** Builds a volume that changes some calls of another. */
import type { Volume } from './volume.ts';

/** Returns a volume that passes everything on to `volume`, except what `changes` replaces. */
export function wrapVolume(volume: Volume, changes: Partial<Omit<Volume, 'blocks' | 'position'>>): Volume {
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
    pageCache: volume.pageCache,
    markFile: volume.markFile,
    put: (block, options) => volume.put(block, options),
    read: (address, range, options) => volume.read(address, range, options),
    locate: volume.locate?.bind(volume),
    reportDamage: volume.reportDamage?.bind(volume),
    compactionFailure: volume.compactionFailure?.bind(volume),
    stat: (address, options) => volume.stat(address, options),
    hasCopies: volume.hasCopies?.bind(volume),
    deleteToken: (options) => volume.deleteToken(options),
    delete: (address, options) => volume.delete(address, options),
    list: (query, options) => volume.list(query, options),
    usage: (options) => volume.usage(options),
    check: (options) => volume.check(options),
    close: (options) => volume.close(options),
    ...changes,
  };
}
