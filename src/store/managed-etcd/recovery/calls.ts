/**
 * The calls that `catalog replace-etcd` (recover-site.ts) makes to the nodes (participant.ts). They need the site key.
 */
import type { SiteNode } from '../../catalog/records/site.ts';
import { jsonOperation } from '../../rpc/rpc.ts';
import type { RecoveryPlan, Source, Survey } from './plan.ts';

export type NodeSurvey = Survey & {
  readonly self: SiteNode;
  /** The nodes of the site, as this one last saw them. */
  readonly nodes: readonly SiteNode[];
  /** Whether the node knows that it was removed from the site. */
  readonly isForgotten: boolean;
  /** A sentence for each copy of the catalog that cannot be read. */
  readonly problems: readonly string[];
};

/** `cluster` is the one that the node had in its survey. */
export type StopRequest = Pick<RecoveryPlan, 'attempt' | 'clusters'> & { readonly cluster: string };

/** `nodes` and `participants` are those of the new site record. */
export type FoundRequest = {
  readonly attempt: number;
  readonly source: Source;
  readonly nodes: readonly SiteNode[];
  readonly participants: readonly string[];
};

/** Both fields are absent if the node has no member with data. */
export type MemberReading = { readonly source?: Source; readonly failure?: string };

/** With `damage`, even a node that can read the catalog looks for copies. */
export type SurveyRequest = Pick<Survey, 'damage'>;

/** `isConclusive` is false if the node could not compare the members. */
export type DamageReport = Pick<Survey, 'damage'> & { readonly isConclusive: boolean };

export const surveyCall = jsonOperation<SurveyRequest, NodeSurvey>('recovery.survey');
export const verifyCall = jsonOperation<undefined, DamageReport>('recovery.verify');
export const progressCall = jsonOperation<undefined, { readonly records: number }>('recovery.progress');
export const stopCall = jsonOperation<StopRequest, void>('recovery.stop');
export const readMemberCall = jsonOperation<{ readonly attempt: number }, MemberReading>('recovery.readMember');
export const foundCall = jsonOperation<FoundRequest, { readonly cluster: string }>('recovery.found');
