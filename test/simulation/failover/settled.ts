/** Checks of a group in which no client writes any more. */
import { isDeepStrictEqual } from 'node:util';
import { rolesCodec } from '../../../src/store/catalog/records/bucket-sites.ts';
import { checkBlocks, countRecords, verifySites } from '../sites/checks.ts';
import { type Group, siteNames } from './group.ts';

/** Returns what keeps the sites from being equal and healthy, or undefined if they are. */
export async function findUnsettled(group: Group): Promise<string | undefined> {
  const { world, home } = group;
  const roles = group.rolesIn(home);
  if (roles?.replicas.length !== 2) return 'the home does not have two replicas';
  if (roles.writers !== undefined && roles.writers.length < 3) return 'not all sites are writers';
  if (roles.isDraining === true) return 'the writers are still told to forward';
  if (roles.standby !== undefined && roles.standby.state !== 'ready') return 'the standby is not ready';
  for (const site of siteNames) {
    const own = group.rolesIn(site);
    if (own === undefined || !isDeepStrictEqual(rolesCodec.encode(own), rolesCodec.encode(roles)))
      return `site ${site} has other roles than the home`;
    if (!group.membership.has(site) || own.selfNumber !== world.site(site).number) return `site ${site} was removed`;
    if (own.hold !== undefined || own.isIncomplete === true) return `site ${site} is ${own.hold ?? 'incomplete'}`;
    if (own.writers?.some(({ ticket }) => ticket === own.ticket) === false) return `site ${site} is no writer`;
  }
  const [expected, ...states] = [home, ...siteNames].map((site) => world.history.stateOf(world.site(site)).text);
  for (const [at, text] of states.entries()) {
    const lines = new Set(text.split('\n')).symmetricDifference(new Set(expected?.split('\n')));
    if (text !== expected) return `site ${siteNames[at]} differs from the home ${home}: ${[...lines].join('; ')}`;
  }
  for (const site of siteNames) {
    const status = await group.status(site);
    const link = status?.links.find(({ state }) => state !== 'in-sync');
    if (link !== undefined) return `site ${site} reports ${JSON.stringify(link)}`;
    if (status?.problem !== undefined) return `site ${site} reports: ${status.problem}`;
  }
  return undefined;
}

/** Waits until `find` finds nothing. Otherwise it throws what was found last. */
export async function untilNone({ world }: Group, find: () => Promise<string | undefined>): Promise<void> {
  const endMs = world.time.nowMs + 90_000;
  for (let found = await find(); found !== undefined; found = await find()) {
    if (world.time.nowMs > endMs) throw new Error(`the sites do not settle: ${found}`);
    world.history.throwIfViolated();
    await world.clock.sleep(250);
  }
}

/** Checks the ledger, and reads all blocks in all sites. */
export async function checkSettled({ world, ledger }: Group): Promise<void> {
  world.trace('all sites are equal');
  ledger.onSettled('a', world.history.stateOf(world.site('a')).versions);
  for (const site of world.sites.values()) await checkBlocks(world, site);
}

/** Returns why the product's own verification has failed, or undefined. Throws if it finds a difference. */
export async function findUnverified(group: Group): Promise<string | undefined> {
  const results = await group.call('a', (node, call) => verifySites(node, {}, call), 600_000);
  const differences = results.flatMap((result) => result.differences);
  if (differences.length > 0) throw new Error(`verification finds ${JSON.stringify(differences)}`);
  return results.find(({ state }) => state !== 'equal')?.error;
}

/** Returns the records that are left in a group that needs none, or undefined. */
export function findLeftovers({ world }: Group, { keepsTombstones }: { readonly keepsTombstones: boolean }) {
  for (const site of world.sites.values()) {
    const kinds = ['bucketLog', ...(keepsTombstones ? [] : (['tombstone'] as const))] as const;
    const kind = kinds.find((each) => countRecords(site, each) > 0);
    if (kind !== undefined) return `site ${site.name} keeps records of the kind ${kind}`;
  }
  return undefined;
}
