/** Connects sites with the commands that an operator uses. */
import { join } from 'node:path';
import { freePorts } from '../../tools/engines/child.ts';
import { type DevProcess, startDev } from './dev-process.ts';
import { runHere } from './run-command.ts';
import type { End, SlowLink } from './slow-link.ts';

/** A site's name, and the data directory of one of its nodes. */
export type NamedSite = { readonly name: string; readonly dir: string };

export type LinkedSite = NamedSite & {
  readonly dev: DevProcess;
  /** The flags with which `startDev` starts the site again behind the same link. */
  readonly flags: readonly string[];
};
export type LinkedSites = AsyncDisposable & { readonly home: LinkedSite; readonly replica: LinkedSite };

/** Runs a command for the site in this process, and returns what it prints. Rejects if it fails. */
export async function command({ dir }: NamedSite, ...args: readonly string[]): Promise<string> {
  const { code, out, err } = await runHere(...args, '--json', '--dir', dir);
  if (code !== 0) throw new Error(`copyset ${args.join(' ')} ended with ${code}: ${err}${out}`);
  return out;
}

export async function joinGroup(host: NamedSite, guest: NamedSite): Promise<void> {
  const invited = await command(host, 'site', 'invite', guest.name, '--as', host.name);
  await command(guest, 'site', 'join', (JSON.parse(invited) as { invitation: string }).invitation);
}

/**
 * Starts two sites that reach each other only through the link, with `home` at its near end. The home's root key is
 * valid in both.
 */
export async function startLinkedSites(folder: string, link: SlowLink, flags: readonly string[]): Promise<LinkedSites> {
  await using started = new AsyncDisposableStack();
  const start = async (name: string, end: End): Promise<LinkedSite> => {
    const [port = 0] = await freePorts(1);
    const addresses = ['--site-listen', `127.0.0.1:${port}`, '--site-address', await link.expose(end, port)];
    const dir = join(folder, name);
    const allFlags = [...addresses, ...flags];
    return { name, dir, flags: allFlags, dev: started.use(await startDev(dir, ...allFlags)) };
  };
  const [home, replica] = [await start('home', 'near'), await start('replica', 'far')];
  await joinGroup(home, replica);
  const running = started.move();
  return { home, replica, [Symbol.asyncDispose]: () => running.disposeAsync() };
}
