/**
 * Connects a command to an S3 endpoint. The default is the local store, whose endpoint and access key are found in its
 * data directory. Other endpoints are configured with the usual AWS environment variables.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { deadline, systemClock } from '../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import { isLoopback } from '../../base/net/loopback.ts';
import { systemRandom } from '../../base/random.ts';
import { readTextFile } from '../../base/text/text-file.ts';
import { endpointOfStore } from '../../clients/admin/client.ts';
import { configureS3, type S3Service } from '../../clients/s3/access/configure.ts';
import type { S3ClientLimits, S3ClientOptions, S3Credentials } from '../../clients/s3/client.ts';
import type { CommandContext, CommonCall } from '../../clients/terminal/command.ts';
import { withExactKeys } from '../../clients/transfer/exact-keys.ts';
import type { Connection } from '../../clients/transfer/transfer.ts';
import type { StoreStatus } from '../../contracts/admin/contract.ts';
import { countDevNodes } from '../../contracts/admin/dev-site.ts';
import { keyOfDirectory } from '../../contracts/admin/root-key-file.ts';
import { storeFlags } from './connect-admin.ts';
import { environmentAccess, environmentKey, missingKeys, sharedKeys } from './environment-key.ts';
import { fencesOf } from './lock-variables.ts';
import { withHint } from './report-error.ts';

export const endpointOptionNames = [
  'endpoint',
  'region',
  'addressing',
  'clientCert',
  'clientKey',
  'dir',
  'config',
  'json',
] as const;
export type EndpointCall = Pick<CommonCall<(typeof endpointOptionNames)[number]>, 'options' | 'origins'>;

export type ConnectionUse = Partial<S3ClientLimits> &
  Pick<S3ClientOptions, 'userAgent' | 'usesBatches'> & { readonly maxConnections: number };

/** How long a command waits for an endpoint that throttles it. */
const patienceMs = 60_000;
/** How often a waiting command says why it stands still. */
const noteEveryMs = 30_000;

/** A frozen server accepts connections, but never answers. */
const statusTimeoutMs = 60_000;

export async function connectS3(
  call: EndpointCall,
  context: CommandContext,
  use: number | ConnectionUse = 16,
  options: CallOptions = {},
): Promise<Connection> {
  const endpoint = { ...(await endpointOf(call, context, options)), fences: fencesOf(context.terminal.environment) };
  return open(endpoint, typeof use === 'number' ? { maxConnections: use } : use, context);
}

/** Returns the endpoint of a command, with its access key and certificates. */
export async function endpointOf(
  call: EndpointCall,
  context: CommandContext,
  options: CallOptions = {},
): Promise<Endpoint> {
  using limit = deadline(systemClock, statusTimeoutMs, 'asking the server for its endpoint', options);
  const { trustsAnyCertificate = false, ...found } = await findEndpoint(call, context, { signal: limit.signal });
  const { environment } = context.terminal;
  const { addressing } = call.options;
  const region = call.origins.region === 'default' ? undefined : call.options.region;
  const usualRegion = environment.AWS_REGION || environment.AWS_DEFAULT_REGION || undefined;
  const settings = await configureS3({ ...found, region, usualRegion, addressing }, environment);
  // The local store needs no proxy, and its certificate is not verified, so no proxy may stand in between.
  const proxyVariables = trustsAnyCertificate ? {} : environment;
  return { ...settings, trustsAnyCertificate, environment: proxyVariables, ...(await clientCertificate(call)) };
}

/**
 * Connects to the other S3 service of an import or export. The variables with a key are for this store, so they do not
 * count. The user has named the profile, so it may assume a role.
 */
export async function connectForeignS3(
  service: Pick<S3Service, 'endpoint' | 'file' | 'profile' | 'role' | 'addressing'>,
  context: CommandContext,
  use: ConnectionUse,
): Promise<Connection> {
  const role = service.role === true || (service.file ?? service.profile) !== undefined;
  const { environment } = context.terminal;
  return open({ ...(await configureS3({ ...service, role }, environment)), environment }, use, context);
}

/**
 * Rethrows an error. If it came from the other service of an import or export, it gets a hint about that service's
 * flags, because advice about this store would be misleading. `side` is the prefix of those flags.
 */
export function blameService(error: unknown, { endpoint }: Connection, side: '--from' | '--to'): never {
  if (!isCopysetError(error) || error.details.endpoint !== new URL(endpoint).host || 'hint' in error.details)
    throw error;
  const advice =
    error.code === 'access.denied'
      ? `name a file with a key that may do this in ${side}-credentials`
      : `check ${side}-endpoint and the name of the bucket`;
  throw withHint(error, `this concerns ${endpoint}; ${advice}`);
}

async function open(
  endpoint: Endpoint,
  { userAgent, usesBatches, ...given }: ConnectionUse,
  { output }: CommandContext,
): Promise<Connection> {
  // A caller that counts the attempts has its own way to go on.
  const limits = { ...(given.maxAttempts === undefined && { patienceMs }), ...given };
  const { openS3Client } = await import('../../clients/s3/open-s3-client.ts');
  const options = { ...endpoint, ...(userAgent !== undefined && { userAgent }), usesBatches, limits };
  let notedAtMs = Number.NEGATIVE_INFINITY;
  const onWait = ({ message }: CopysetError) => {
    if (systemClock.monotonicMs() - notedAtMs < noteEveryMs) return;
    notedAtMs = systemClock.monotonicMs();
    output.note(`waiting for ${endpoint.endpoint}: ${message}`);
  };
  const client = openS3Client({ ...options, onWait, clock: systemClock, random: systemRandom });
  return {
    ...withExactKeys(client),
    endpoint: endpoint.endpoint,
    fences: endpoint.fences,
    [Symbol.dispose]: () => client.close(),
  };
}

type Endpoint = Omit<S3ClientOptions, 'clock' | 'random' | 'limits'>;
type Found = S3Service & Pick<Endpoint, 'trustsAnyCertificate'>;

async function clientCertificate({
  options: { clientCert, clientKey },
}: EndpointCall): Promise<Pick<Endpoint, 'clientCertificate'>> {
  if (clientCert === undefined && clientKey === undefined) return {};
  if (clientCert === undefined || clientKey === undefined)
    throw new CopysetError('request.invalid', 'a client certificate needs both client-cert and client-key');
  const { checkKeyPair } = await import('../../base/net/key-pair.ts');
  const pair = { cert: await readTextFile(clientCert), key: await readTextFile(clientKey) };
  checkKeyPair(pair, { cert: clientCert, key: clientKey });
  return { clientCertificate: pair };
}

/** Returns the endpoint that a flag or a variable names, unless a flag names a store instead. */
export function givenEndpoint({ options, origins }: EndpointCall, { terminal }: CommandContext): string | undefined {
  const shared = terminal.environment.AWS_ENDPOINT_URL_S3 || terminal.environment.AWS_ENDPOINT_URL || undefined;
  const namesStore = storeFlags({ options, origins }).length > 0;
  return origins.endpoint === '--endpoint' || !namesStore ? (options.endpoint ?? shared) : undefined;
}

/**
 * Chooses the endpoint. Flags take precedence over environment variables: first --endpoint, then those that name a
 * store. Among the variables, an endpoint takes precedence over COPYSET_DIR, so that a command never uses a different
 * store or a more powerful access key than `aws s3` would use in the same shell.
 */
async function findEndpoint(
  { options, origins }: EndpointCall,
  context: CommandContext,
  limit: CallOptions,
): Promise<Found> {
  const { dir } = options;
  const given = givenEndpoint({ options, origins }, context);
  const isRemote = context.adminUrls.length > 0;
  if (given === undefined) return await (isRemote ? remoteStore : localStore)(dir, context, limit);
  const access = environmentAccess(context.terminal, given);
  if (isRemote) return { endpoint: given, ...access };
  if (countDevNodes(dir) === 0) {
    const own = given.startsWith('https:') ? await endpointOfStore(dir, limit).catch(throwIfBug) : undefined;
    const isOwn = own !== undefined && URL.canParse(given) && isSameEndpoint(own, given);
    return { endpoint: given, ...access, trustsAnyCertificate: isOwn };
  }
  const mayChooseNode = origins.endpoint !== '--endpoint';
  const status = mayChooseNode || given.startsWith('https:') ? await statusAt(given, dir, context, limit) : undefined;
  const endpoint = mayChooseNode && status !== undefined ? endpointThatIsUp(given, status) : given;
  return { endpoint, ...access, trustsAnyCertificate: status !== undefined };
}

/** The variables of a development site name one node. If that one is down, the node that gave the status serves. */
function endpointThatIsUp(given: string, { nodes = [], endpoint }: StoreStatus): string {
  const isDown = nodes.some((node) => node.state !== 'up' && isSameEndpoint(node.endpoint, given));
  return isDown ? reachable(endpoint) : given;
}

/**
 * Returns the status of the data directory's server if that server is the one at `endpoint`, and otherwise undefined.
 * For a development site, `endpoint` may be that of any node.
 */
export async function statusAt(
  endpoint: string,
  dir: string,
  { connect }: CommandContext,
  options: CallOptions = {},
): Promise<StoreStatus | undefined> {
  try {
    const status = await connect(dir).status({}, options);
    const servers = [status, ...(countDevNodes(dir) > 0 ? (status.nodes ?? []) : [])];
    return URL.canParse(endpoint) && servers.some((each) => isSameEndpoint(each.endpoint, endpoint))
      ? status
      : undefined;
  } catch (error) {
    throwIfBug(error);
    return undefined;
  }
}

/**
 * Returns the endpoint of the local store. The certificate is not verified, because it is issued for the host name that
 * clients use rather than for this address. The address can be trusted, because the server itself reported it.
 */
async function localStore(dir: string, context: CommandContext, options: CallOptions): Promise<Found> {
  const endpoint = await endpointOfStore(dir, options);
  return { endpoint: reachable(endpoint), key: await keyOfStore(dir, context), trustsAnyCertificate: true };
}

/**
 * Returns the endpoint that the admin API reports. A server that listens on all of its addresses, or only on the
 * loopback address, cannot know the name under which this machine reaches it, so the admin API's host is used.
 */
async function remoteStore(
  dir: string,
  { connect, adminUrls, terminal }: CommandContext,
  options: CallOptions,
): Promise<Found> {
  const url = new URL(reachable((await connect(dir).status({}, options)).endpoint));
  if (isLoopback(url.hostname)) {
    if (adminUrls.length > 1)
      throw new CopysetError('request.invalid', 'with several nodes in --admin-url, name the S3 API with --endpoint');
    url.hostname = new URL(adminUrls[0] ?? '').hostname;
  }
  return { endpoint: url.origin, key: environmentKey(terminal, url.origin) };
}

/** Returns the root key from the configuration or the data directory, or else the access key from the environment. */
async function keyOfStore(dir: string, { configuredKey, terminal }: CommandContext): Promise<S3Credentials> {
  return (await configuredKey()) ?? (await keyOfDirectory(dir)) ?? sharedKeys(terminal) ?? missingKeys(dir);
}

/** Returns the access key from the environment, or else the root key of the store in `dir`. */
export async function credentialsFor(dir: string, context: CommandContext): Promise<S3Credentials> {
  if (context.adminUrls.length > 0) return environmentKey(context.terminal, context.adminUrls.join(', '));
  return sharedKeys(context.terminal) ?? (await keyOfStore(dir, context));
}

/** Replaces a wildcard address with the loopback address. */
export function reachable(endpoint: string): string {
  return endpoint.replace('//0.0.0.0:', '//127.0.0.1:').replace('//[::]:', '//[::1]:');
}

export function isSameEndpoint(left: string, right: string): boolean {
  return normalEndpoint(left) === normalEndpoint(right);
}

/** Normalizes an endpoint, so that different spellings of the same address compare as equal. */
export function normalEndpoint(endpoint: string): string {
  return new URL(reachable(endpoint)).origin.replace('//localhost', '//127.0.0.1');
}
