/** Describes each placement class for `status`. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { counted } from '../../../base/text/counted.ts';
import type { ClassStatus } from '../../../contracts/admin/class-status.ts';
import type { CatalogStatus, StoreStatus, VolumeStatus } from '../../../contracts/admin/contract.ts';
import { bucketsOf } from '../../../contracts/admin/replication-status.ts';
import { isTrial } from '../../../contracts/admin/shared-disks.ts';
import { codeOfClass, isCodedClass, printCode } from '../../../contracts/storage/erasure-code.ts';
import type { BucketRecord } from '../../catalog/records/bucket.ts';
import { bucketsByClass } from '../../catalog/used-classes.ts';
import { printClass, printRule } from '../../layout/layout.ts';
import { slotsNeeded } from '../../replica/core/spare.ts';
import { type SurvivalQuestion, survivalOf } from '../../replica/survival.ts';
import type { Storage } from '../../startup/storage.ts';
import { withCatalog } from './catalog-survival.ts';
import { type StoredSpace, usableBytesOf } from './class-space.ts';

export type ClassFacts = Pick<StoreStatus, 'volumes' | 'catalog' | 'lost' | 'nodes' | 'database'> & {
  readonly buckets: readonly BucketRecord[];
  readonly question: SurvivalQuestion;
  readonly space: StoredSpace;
};

export async function classStatuses(storage: Storage, facts: ClassFacts, call: CallOptions): Promise<ClassStatus[]> {
  const byClass = await bucketsByClass(storage.context.kv, facts.buckets, call);
  const stored = byClass.keys().some(isCodedClass) ? await facts.space.byClass(facts.volumes, call) : undefined;
  const statuses: ClassStatus[] = [];
  for (const [classId, records] of [...byClass].sort(([one], [other]) => one - other)) {
    const layout = await storage.layouts.current(classId, call);
    const code = codeOfClass(classId);
    const buckets = records.map(({ name }) => name);
    const survives = survivalOfClass(storage, { classId, buckets }, facts);
    const incompleteBlocks = facts.question.holdings.queued.get(classId)?.blocks ?? 0;
    const waiting = `${counted(incompleteBlocks, 'block lacks', 'blocks lack')} ${code ? 'fragments' : 'copies'}.`;
    statuses.push({
      classId,
      name: printClass(layout),
      ...(code === undefined ? { copies: layout.copies } : { erasure: printCode(code) }),
      placement: layout.coded?.kind ?? printRule(layout.rule),
      buckets,
      spaceFactor: layout.copies / slotsNeeded(classId),
      storedBytes: stored && (stored.get(classId) ?? 0),
      usableBytes: usableBytesOf(layout, facts.volumes),
      survives,
      incompleteBlocks,
      summary: describeSpare(survives, isTrial(facts.volumes)) + (incompleteBlocks > 0 ? ` ${waiting}` : ''),
    });
  }
  return statuses;
}

function survivalOfClass(
  storage: Storage,
  { classId, buckets }: Pick<ClassStatus, 'classId' | 'buckets'>,
  { question, catalog, lost, nodes, database }: ClassFacts,
): ClassStatus['survives'] {
  const ofData = survivalOf(storage.registry, question, [{ classId }]);
  // The layouts no longer show a loss once its volumes have been given up.
  const limit = bucketsOf(lost?.examples ?? []).some((name) => buckets.includes(name)) ? -1 : Infinity;
  // Without a majority of its journals, a running store still serves reads.
  const volumes = Math.min(limit, ofData.volumes, Math.max(0, catalog.survivesVolumes ?? Infinity));
  if (nodes === undefined) return { volumes };
  return {
    volumes,
    nodes: Math.min(limit, withCatalog({ ...ofData, summary: '' }, { database, nodes }).nodesForReads),
  };
}

function describeSpare({ volumes, nodes = 0 }: ClassStatus['survives'], sharesDisks: boolean): string {
  if (volumes < 0 || nodes < 0) return 'Some data may be unreadable now.';
  const [unit, note] = sharesDisks ? ['volume', ' This is a trial, whose volumes share a disk.'] : ['disk', ''];
  if (volumes === 0) return `No further ${unit} may fail.${note}`;
  return `Any ${counted(volumes, unit)}${nodes > 0 ? ` or any ${counted(nodes, 'node')}` : ''} may fail.${note}`;
}

/** Adds how many more disks the journals survive. An idle journal may not have noticed that its volume is offline. */
export function withJournalSurvival(catalog: CatalogStatus, volumes: readonly VolumeStatus[]): CatalogStatus {
  const { journals } = catalog;
  if (journals.length === 0) return catalog;
  const away = volumes.flatMap(({ id, state }) => (['gone', 'suspect', 'retired'].includes(state) ? id : []));
  const intact = journals.filter(
    ({ volume, state, damage }) => state === 'ok' && damage === undefined && !away.includes(volume),
  );
  const majority = Math.floor(journals.length / 2) + 1;
  return { ...catalog, survivesVolumes: Math.max(-1, intact.length - majority) };
}
