/**
 * The places that lose power, one at a time. If it is a volume or a journal, it holds the only copy of its data, so
 * that no other copy hides a loss.
 */
import { cp, mkdir, rename } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { launchDev, whenReady } from '../../../support/dev-process.ts';

type Mount = (path: string) => Promise<void>;

export type Place = {
  readonly options: readonly string[];
  /** Mounts the device in or beside the data directory `store`, which does not exist yet. */
  readonly begin: (store: string, mount: Mount) => Promise<void>;
  /** Paths in the data directory that are lost too, because they are only copies. */
  readonly alsoLost: readonly string[];
};

export type PlaceName = keyof typeof places;

export const places = {
  'a volume with data': {
    options: ['--volumes', '4', '--replicas', '1'],
    // The first weights follow the capacities. A volume that began on the small device would get almost no data.
    begin: (store, mount): Promise<void> => createAndMove('a volume with data', store, 'volumes/v4', mount),
    alsoLost: [],
  },

  'a journal': {
    options: ['--volumes', '1', '--replicas', '1'],
    begin: (store, mount): Promise<void> => createAndMove('a journal', store, 'volumes/v1/journal', mount),
    alsoLost: ['catalog'],
  },

  'the whole machine': {
    options: ['--volumes', '4'],
    begin: (store, mount) => mount(dirname(store)),
    alsoLost: [],
  },
} as const satisfies Record<string, Place>;

/** Creates the store, and then moves one of its folders onto the device. */
async function createAndMove(place: PlaceName, store: string, folder: string, mount: Mount): Promise<void> {
  const [moved, aside] = [join(store, folder), join(store, 'aside')];
  await (await whenReady(launchDev(store, places[place].options))).end();
  await rename(moved, aside);
  await mkdir(moved);
  await mount(moved);
  await cp(aside, moved, { recursive: true });
}
