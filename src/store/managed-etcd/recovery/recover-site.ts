/**
 * Brings a site back after most of its voters were lost for good. Forcing a surviving member to go on alone would keep
 * the cluster's id, and nothing could tell it from the old members if they return. So a recovery makes a new cluster:
 *
 * 1. The command asks all nodes, and refuses if any can read the catalog. The operator names the silent ones.
 * 2. Each node that answers records its cluster as replaced, and stops its store and its member.
 * 3. Each of them reads its member's revision. The best member or copy becomes the source.
 * 4. The node with the source loads it into a new cluster, and becomes its only voter. The others follow (fencing.ts).
 *
 * The command keeps no state, so an interrupted recovery is simply repeated. Attempts are numbered, and a node works
 * only for the highest one. Step 2 must succeed on every node that answers, so of two attempts only one ends step 4.
 */

import { present } from '../../../base/assert.ts';
import { anySignal, type CallOptions } from '../../../base/async/abort.ts';
import { allDone } from '../../../base/async/promises.ts';
import { settlesWithin, systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { SiteNode } from '../../catalog/records/site.ts';
import { readSiteFile } from '../../startup/site/site-file.ts';
import { readSiteKey } from '../../startup/site/site-key.ts';
import { refuseFormerNode } from '../former-node.ts';
import { answerOf } from '../members/dependencies.ts';
import { callNode, type Entrance, isSecretRefused, siteEntrance } from '../site-calls.ts';
import { foundCall, type NodeSurvey, progressCall, readMemberCall, stopCall, surveyCall, verifyCall } from './calls.ts';
import { checkLost, planRecovery, type RecoveryPlan, rankSources, refuseOtherKeys, type Source } from './plan.ts';

/** The result of step 1. */
export type SurveyedSite = {
  readonly entrance: Entrance;
  readonly answering: readonly NodeSurvey[];
  readonly silent: readonly SiteNode[];
  readonly plan: RecoveryPlan;
  /** Whether an intact one of two members is left. Both have every commit that was acknowledged. */
  readonly hasEveryCommit: boolean;
};

/** `force` goes on although most voters run, a voter cannot be read, a node has another key, or the catalog moved. */
type Options = CallOptions & { readonly force: boolean };

/** `maxVerifyMs` limits the verification of a catalog that has a quorum. */
type SurveyOptions = Options & { readonly onStep?: (text: string) => void; readonly maxVerifyMs?: number };

const progressEveryMs = 10_000;

export type Recovered = { readonly cluster: string; readonly source: Source };

/**
 * Step 1, which changes nothing. The node of `directory` must be running. Rejects with `precondition_failed` if a
 * recovery is needless or impossible, and with `busy` while another one runs or after `maxVerifyMs`.
 */
export async function surveySite(directory: string, options: SurveyOptions): Promise<SurveyedSite> {
  const { self, record } = await readSiteFile(directory);
  const entrance = siteEntrance(await readSiteKey(directory));
  const asked = new Map<string, SiteNode>();
  const answers = new Map<string, NodeSurvey>();
  const refusing = new Set<string>();
  // A node that was off does not know the nodes that have joined or moved since, so each answer can name more.
  const ask = async (node: SiteNode): Promise<void> => {
    if (asked.has(node.address)) return;
    asked.set(node.address, node);
    try {
      const answer = await callNode({ ...entrance, address: node.address }, surveyCall, {}, options);
      answers.set(answer.self.id, answer);
      if (!answer.isForgotten) await allDone(answer.nodes.map(ask));
    } catch (error) {
      if (!isCopysetError(error, 'node.unreachable')) throw error;
      if (isSecretRefused(error)) refusing.add(node.name);
    }
  };
  await allDone([self, ...record.nodes].map(ask));
  if (!answers.has(self.id)) {
    await refuseFormerNode(directory, 'Repair that database, or see docs/operating/recover-the-catalog.md');
    const hint = 'start it with `copyset serve` or `systemctl start copyset`, although it cannot serve yet';
    throw new CopysetError('precondition_failed', `The node in ${directory} is not running`, { details: { hint } });
  }
  const byName = (left: { name: string }, right: { name: string }) => left.name.localeCompare(right.name);
  const surveys = [...answers.values()].filter(({ isForgotten }) => !isForgotten).sort(byName);
  const damage = await findDamage(entrance, surveys, options);
  const withCopies = async (survey: NodeSurvey) =>
    survey.hasQuorum
      ? callNode({ ...entrance, address: survey.self.address }, surveyCall, { damage }, options)
      : survey;
  const answering = damage === undefined ? surveys : await allDone(surveys.map(withCopies));
  const isSilent = ({ id, name }: SiteNode) => !answers.has(id) && !answering.some((each) => each.name === name);
  const silent = [...new Map([...asked.values()].filter(isSilent).map((node) => [node.name, node])).values()];
  const plan = planRecovery(answering, options);
  if (!options.force) refuseOtherKeys(silent.map(({ name }) => name).filter((name) => refusing.has(name)));
  const isPair = answering.length + silent.length === 2 && answering.every(({ voterCount }) => voterCount === 2);
  const hasIntactVoter = answering.some(({ name, voter }) => voter === 'running' && plan.voters.includes(name));
  const hasEveryCommit = isPair && hasIntactVoter && damage === undefined;
  return { entrance, answering, silent: silent.sort(byName), plan, hasEveryCommit };
}

/** A verification compares all members, so the next node is asked only if one fails. */
async function findDamage(
  entrance: Entrance,
  surveys: readonly NodeSurvey[],
  { signal, onStep, maxVerifyMs = Number.POSITIVE_INFINITY }: SurveyOptions,
): Promise<string | undefined> {
  const untilMs = systemClock.monotonicMs() + maxVerifyMs;
  const stop = new AbortController();
  using _ = { [Symbol.dispose]: () => stop.abort() };
  const call = { signal: anySignal(signal, stop.signal) };
  for (const { self, hasQuorum, voter, voterCount } of surveys) {
    if (!hasQuorum || (voter === undefined && voterCount > 1)) continue;
    const node = { ...entrance, address: self.address };
    const verifying = callNode(node, verifyCall, undefined, call);
    while (!(await settlesWithin(verifying, progressEveryMs, { ...call, clock: systemClock }))) {
      if (systemClock.monotonicMs() >= untilMs) {
        const hint = 'run `copyset catalog replace-etcd`, which waits for the result and asks before any change';
        throw new CopysetError('busy', 'etcd has a majority, but verifying it takes long', { details: { hint } });
      }
      const progress = await answerOf(callNode(node, progressCall, undefined, call));
      if (progress !== undefined) onStep?.(`Verifying the catalog on node ${self.name}: ${progress.records} records`);
    }
    const { isConclusive, damage } = await verifying;
    if (isConclusive) return damage;
  }
  return undefined;
}

/**
 * Steps 2 to 4. `lost` must name exactly the silent nodes. After any other failure, nodes may have stopped, and serve
 * nothing until a recovery succeeds.
 */
export async function recoverSite(
  site: SurveyedSite,
  options: Options & { readonly lost: readonly string[]; readonly onStep: (text: string) => void },
): Promise<Recovered> {
  const { entrance, answering, silent } = site;
  const { attempt, clusters } = site.plan;
  checkLost(
    silent.map(({ name }) => name),
    options.lost,
  );
  options.onStep('Stopping the old members');
  const stop = ({ self: { address }, cluster }: NodeSurvey) =>
    callNode({ ...entrance, address }, stopCall, { attempt, clusters, cluster }, options);
  await allDone(answering.map(stop));
  options.onStep('Comparing the members and copies');
  const source = await chooseSource(site, options);
  options.onStep(`Loading the catalog on node ${source.node}`);
  const nodes = [...answering.map(({ self }) => self), ...silent];
  const founder = nodes.find(({ name }) => name === source.node);
  const { address } = present(founder, 'the node with the source');
  const request = { attempt, source, nodes, participants: answering.map(({ self }) => self.id) };
  const { cluster } = await callNode({ ...entrance, address }, foundCall, request, options);
  return { cluster, source };
}

/** Learners are tried too, because a node may not have heard of its promotion. */
async function chooseSource({ entrance, answering, plan }: SurveyedSite, options: Options): Promise<Source> {
  const read = async ({ self: { name, address } }: NodeSurvey) => {
    const { source, failure } = await callNode(
      { ...entrance, address },
      readMemberCall,
      { attempt: plan.attempt },
      options,
    );
    if (source !== undefined || !plan.voters.includes(name) || options.force) return source ?? [];
    const hint = 'repair that and run the command again, or add --force to give up the changes that only it has';
    const problem = `The member of etcd on node ${name} cannot be read: ${failure ?? 'its data is gone'}`;
    throw new CopysetError('precondition_failed', problem, { details: { hint } });
  };
  const members = (await allDone(answering.map(read))).flat();
  const [best] = rankSources([...members, ...plan.copies], plan.clusters);
  if (best !== undefined) return best;
  throw new CopysetError('precondition_failed', 'No member or copy can be read. Start more nodes, or restore a backup');
}
