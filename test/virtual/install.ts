/** Turns this process into a simulation, for good. README.md in this folder explains it. */
import { seedWith } from './random.ts';
import { installComputing } from './runtime/computing.ts';
import { installSystem } from './runtime/system.ts';
import { installThreads } from './runtime/threads.ts';
import { installTime } from './runtime/time.ts';
import { refuseRealWork } from './runtime/unsimulated.ts';

type Options = {
  readonly seed: number;
  /** A real folder, for logs. */
  readonly folder: string;
};

/** Await this before the program is imported. Each part is loaded late, so that its imports use the earlier parts. */
export async function installPlatform({ seed, folder }: Options): Promise<void> {
  seedWith(seed);
  installTime();
  installSystem();
  installComputing();
  installThreads();
  refuseRealWork();
  const { installFiles } = await import('./files/install.ts');
  installFiles(folder);
  const { installNetwork } = await import('./network/install.ts');
  installNetwork();
  const { installEtcd } = await import('./etcd/install.ts');
  installEtcd();
}
