/** Starts a site whose bucket `hub` is a mirror, and looks into it. */
import type { S3 } from '@aws-sdk/client-s3';
import { TestSite } from '../../support/joined-sites.ts';
import { Reader, type startUpstream } from './mirror-setup.ts';

type Upstream = Awaited<ReturnType<typeof startUpstream>>;

const Bucket = 'hub';

export async function startMirror(
  upstream: Upstream,
  settings: Parameters<typeof TestSite.start>[1] = {},
): Promise<TestSite> {
  const site = await TestSite.start('mirror', { ...upstream.settings, ...settings });
  await site.client().createBucket({ Bucket });
  return site;
}

export function readerOf({ server }: TestSite): Reader {
  return new Reader(server.endpoint, server.credentials);
}

export async function keysOf(client: S3, Prefix: string): Promise<string[]> {
  return ((await client.listObjectsV2({ Bucket, Prefix })).Contents ?? []).map(({ Key = '' }) => Key);
}

export async function openUploads(client: S3): Promise<number> {
  return (await client.listMultipartUploads({ Bucket })).Uploads?.length ?? 0;
}

export async function metricsOf(site: TestSite): Promise<string> {
  return await (await fetch(`${(await site.admin.status()).metrics}/metrics`)).text();
}
