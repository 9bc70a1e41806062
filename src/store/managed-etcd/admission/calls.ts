/** The calls with which a machine joins a site. join-site.ts has the steps. */

import type { StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import type { AccessKey } from '../../access/credentials.ts';
import type { NodeAddresses } from '../../catalog/records/site.ts';
import { jsonOperation } from '../../rpc/rpc.ts';
import type { NodeLabels } from '../../startup/failure-domain.ts';
import type { SiteFile } from '../../startup/site/site-file.ts';
import type { Invited } from './invitation.ts';

/** The invitation's key in hex. It is checked for each call, because a connection can outlast its invitation. */
export type Proof = { readonly invitation?: string | undefined };

/** Options of the server, by their names. The store passes them on without knowing them. */
export type OptionValues = Readonly<Record<string, unknown>>;

export type Offer = {
  readonly storeId: StoreId;
  readonly etcdVersion: string;
  /** The site's cluster of etcd. */
  readonly cluster: string;
  /** The ports of the site that are open now, each as `host:port`. The new node must reach all of them. */
  readonly ports: readonly string[];
  /** The options that name files. The others can contain passwords, and so come with the audited admission. */
  readonly files: OptionValues;
};

export type Applicant = NodeLabels & {
  readonly addresses: NodeAddresses;
  readonly directory: string;
  /** The name that the operator has given, or that the data directory has had. */
  readonly name?: string | undefined;
  readonly hostName: string;
  /** The id of an earlier admission, if the data directory is still that node. */
  readonly id?: string | undefined;
  /** The volumes of this store that are on the machine's disks already. */
  readonly volumes: readonly VolumeId[];
};

/** `greeting` is what the applicant's three ports answer with. */
export type Application = Proof & Applicant & { readonly greeting: string };

export type Admission = Pick<SiteFile, 'self' | 'cluster' | 'voters' | 'record'> & {
  readonly siteKey: string;
  readonly rootKey: AccessKey;
  /** Whether the site counts any disks as this node's. */
  readonly hasDisks: boolean;
  readonly settings: OptionValues;
  /** The master key file that the admitting node has at its default place, if any. */
  readonly defaultMasterKey: string | undefined;
};

export const offerCall = jsonOperation<Proof, Offer>('site.offer');
export const admitCall = jsonOperation<Application, Admission>('site.admit');
/** Replaces the invitation. Only a caller with the site key may do that. */
export const inviteCall = jsonOperation<undefined, Invited>('site.invite');
