/** Reads pins.txt, and compares the programs of a package with it. etcd/build.sh checks the pin of Go. */
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { architecture } from './release/files.ts';

/** The paths in the Debian package and in the image. */
export const shippedPrograms = {
  node: 'usr/lib/copyset/node_modules/node/bin/node',
  etcd: 'usr/lib/copyset/libexec/etcd',
} as const;

type Shipped = keyof typeof shippedPrograms;
type Pin = { readonly version: string; readonly checksum: string };

export function pinOf(name: Shipped | 'go', forArchitecture: string = architecture): Pin {
  const pins = readFileSync(join(import.meta.dirname, 'pins.txt'), 'utf8');
  const [, version, checksum] = new RegExp(`^${name} ${forArchitecture} (\\S+) (\\S+)$`, 'm').exec(pins) ?? [];
  if (version !== undefined && checksum !== undefined) return { version, checksum };
  throw new Error(`deploy/pins.txt has no line for ${name} on ${forArchitecture}. Add one; see docs/releasing.md.`);
}

/** Throws unless the package whose files are in `tree` has exactly the pinned program. */
export function requirePinned(name: Shipped, tree: string): Pin {
  const pin = pinOf(name);
  const found = hash('sha256', readFileSync(join(tree, shippedPrograms[name])));
  if (found === pin.checksum) return pin;
  throw new Error(
    `This is not the ${name} ${pin.version} of deploy/pins.txt: its SHA-256 is ${found}. ` +
      'Delete node_modules and .tools, and build again. To raise a pin, see docs/releasing.md.',
  );
}
