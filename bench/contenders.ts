/** All servers and physical limits that the benchmarks measure, in the order of the tables, and how to install them. */
import { programsOf } from '../test/deploy/conda.ts';
import { installIfPossible } from '../tools/engines/debian.ts';
import { minio as minioService } from '../tools/engines/s3-services.ts';
import { type Built, build, cargoPackage, goPackage, isBuilt } from './peers/packages.ts';
import type { Role } from './run/participant.ts';
import { pinnedTo } from './run/private-network.ts';
import { copyset, verifyingFlags } from './targets/copyset.ts';
import { encrypted } from './targets/encrypted.ts';
import { garage } from './targets/garage.ts';
import { minio, rclone, versitygw } from './targets/go-peers.ts';
import { directWrites, hashing } from './targets/limits.ts';
import { nginx, nginxProgram, nginxWithTls } from './targets/nginx.ts';
import { copysetReceiver, nodeReceiver } from './targets/receivers.ts';
import type { Target } from './targets/target.ts';

export type Contender = {
  /** The name for `--only` of `bench:peers`. */
  readonly name: string;
  readonly role: Role;
  /** Downloads and builds the program if necessary. `isAsked` is true if the user named this contender. */
  readonly prepare: (isAsked: boolean) => Promise<Prepared>;
};

type Prepared = { readonly target: Target } | { readonly missing: string };

const minioPackage = goPackage('minio', 'github.com/minio/minio', 'v0.0.0-20260212201848-7aac2a2c5b7c');
const versitygwPackage = goPackage('versitygw', 'github.com/versity/versitygw/cmd/versitygw', 'v1.8.0');
const rclonePackage = goPackage('rclone', 'github.com/rclone/rclone', 'v1.76.0');
const garagePackage = cargoPackage('garage', '2.5.0', [
  ...['--locked', '--no-default-features', '--features', 'bundled-libs,lmdb,sqlite'],
]);

/** The physical limits that these contenders are compared with do not include MD5. */
const used = { apart: 'segments used before, no MD5', isUsed: true, withoutMd5: true } as const;
/** The load generator still runs on its own core, so the server gets what is left of that core. */
const wide = { copies: 3, under: pinnedTo([0, 1]) };

export const contenders: readonly Contender[] = [
  { name: 'copyset-1', role: 'ours', prepare: ready(copyset({ copies: 1 })) },
  { name: 'copyset-3', role: 'ours', prepare: ready(copyset({ copies: 3 })) },
  { name: 'copyset-used-1', role: 'ours', prepare: ready(copyset({ copies: 1, ...used })) },
  { name: 'copyset-used-3', role: 'ours', prepare: ready(copyset({ copies: 3, ...used })) },
  { name: 'copyset-verifying', role: 'ours', prepare: prepareVerifying },
  { name: 'copyset-tls', role: 'ours', prepare: ready(copyset({ copies: 1, apart: 'TLS', isTls: true })) },
  { name: 'copyset-wide', role: 'ours', prepare: ready(copyset({ ...wide, apart: 'both cores' })) },
  {
    name: 'copyset-wide-no-md5',
    role: 'ours',
    prepare: ready(copyset({ ...wide, apart: 'both cores, no MD5', withoutMd5: true })),
  },
  { name: 'copyset-encrypted', role: 'ours', prepare: ready(encrypted(copyset({ copies: 1 }))) },
  { name: 'nginx', role: 'limit', prepare: () => prepareNginx(nginx) },
  { name: 'nginx-tls', role: 'limit', prepare: () => prepareNginx(nginxWithTls) },
  { name: 'direct-writes', role: 'limit', prepare: ready(directWrites) },
  { name: 'hashing', role: 'limit', prepare: ready(hashing) },
  { name: 'copyset-receiver', role: 'limit', prepare: ready(copysetReceiver) },
  { name: 'node-receiver', role: 'limit', prepare: ready(nodeReceiver) },
  { name: 'minio', role: 'peer', prepare: built(minioPackage, minio) },
  { name: 'minio-encrypted', role: 'peer', prepare: prepareEncryptedMinio },
  { name: 'versitygw', role: 'peer', prepare: built(versitygwPackage, versitygw) },
  { name: 'rclone', role: 'peer', prepare: built(rclonePackage, rclone) },
  { name: 'garage', role: 'peer', prepare: prepareGarage },
  {
    name: 'seaweedfs',
    role: 'peer',
    prepare: async () => ({ missing: 'it is not available as a package, only as source code' }),
  },
];

function ready(target: Target): Contender['prepare'] {
  return async () => ({ target });
}

type MakeTarget = (program: string, version: string) => Target;

function built(recipe: ReturnType<typeof goPackage>, target: MakeTarget): Contender['prepare'] {
  return async () => targetOf(await build(recipe), (program) => target(program, recipe.version));
}

function targetOf(outcome: Built, target: (program: string) => Target): Prepared {
  return 'missing' in outcome ? outcome : { target: target(outcome.program) };
}

async function prepareNginx(target: Target): Promise<Prepared> {
  const missing = installIfPossible(nginxProgram, 'nginx-light');
  return missing === undefined ? { target } : { missing };
}

async function prepareEncryptedMinio(): Promise<Prepared> {
  const programs = await programsOf('minio', [minioService.condaPackage]);
  if ('missing' in programs) return { missing: programs.missing };
  const [, version = ''] = minioService.condaPackage.split('=');
  const key = { MINIO_KMS_SECRET_KEY: `bench:${Buffer.alloc(32, 1).toString('base64')}` };
  return { target: encrypted(minio(`${programs.bin}/minio`, version, key)) };
}

async function prepareGarage(isAsked: boolean): Promise<Prepared> {
  if (!isAsked && !isBuilt(garagePackage)) {
    return { missing: 'its build takes 20 minutes, so it is only built when --only names it' };
  }
  return built(garagePackage, garage)(isAsked);
}

async function prepareVerifying(): Promise<Prepared> {
  const flags = verifyingFlags();
  if (flags === undefined) return { missing: 'this version of Copyset has no option to verify every read' };
  return { target: copyset({ copies: 1, apart: 'verifying every read', flags }) };
}
