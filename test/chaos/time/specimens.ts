/**
 * A specimen is a version or an upload with a known expiry date. Each rule must remove some specimens, and narrowly
 * misses others. The days are written out and not computed, so that the test shares no mistake with the store.
 */
import type { Random } from '../../../src/base/random.ts';
import { expireAfter, type Headers, lifecycleOf, type OwnBucket, rule, versionIdOf } from '../clients/own-bucket.ts';
import type { Calendar } from './calendar.ts';

export type Specimen = {
  readonly kind: 'version' | 'marker' | 'upload';
  readonly key: string;
  readonly id: string;
  content?: Buffer | undefined;
  /** The specimen must exist until this day, and must be gone once the rules have been applied on the day `dueDay`. */
  safeDay: number;
  dueDay: number;
  /** The specimen must be the current version until this day, and no longer. Undefined if a client replaces it. */
  readonly hiddenDay?: number;
};

type Fate = Partial<Pick<Specimen, 'safeDay' | 'dueDay' | 'hiddenDay'>>;
type Shape = { readonly bytes?: number; readonly headers?: Headers };

/** No rule covers these versions. A client tries to delete them at every stop. */
export const attackedPrefix = 'besieged/';
/** Rules hide these objects, then delete their versions, and at last remove their markers. */
export const vanishingPrefix = 'logs/';

const stays: Fate = { hiddenDay: Infinity };
const expiresOn = (day: number): Fate => ({ safeDay: day, dueDay: day });
const prefix = (text: string) => `<Prefix>${text}</Prefix>`;
const tag = (name: string, value: string) => `<Tag><Key>${name}</Key><Value>${value}</Value></Tag>`;
const tagged = (tags: string): Shape => ({ headers: { 'x-amz-tagging': tags } });

function noncurrentAfter(days: number, more = ''): string {
  return `<NoncurrentVersionExpiration><NoncurrentDays>${days}</NoncurrentDays>${more}</NoncurrentVersionExpiration>`;
}

/** The specimens of one bucket. */
export class SpecimenBucket {
  readonly specimens: Specimen[] = [];
  bucket: OwnBucket;
  readonly #random: Random;

  constructor(bucket: OwnBucket, random: Random) {
    this.bucket = bucket;
    this.#random = random;
  }

  async write(key: string, fate: Fate, { bytes = 5_000, headers }: Shape = {}): Promise<Specimen> {
    const content = Buffer.from(this.#random.bytes(bytes));
    const id = versionIdOf(await this.bucket.must('PUT', key, content, headers));
    return this.#add({ kind: 'version', key, id, content }, fate);
  }

  async copy({ key: source, content }: Specimen, key: string): Promise<void> {
    const headers = { 'x-amz-copy-source': `/${this.bucket.name}/${source}` };
    const id = versionIdOf(await this.bucket.must('PUT', key, undefined, headers));
    this.#add({ kind: 'version', key, id, content }, stays);
  }

  async hide(key: string, fate: Fate): Promise<void> {
    this.#add({ kind: 'marker', key, id: versionIdOf(await this.bucket.must('DELETE', key)) }, fate);
  }

  async upload(key: string, fate: Fate): Promise<void> {
    const [id, content] = [await this.bucket.beginUpload(key), Buffer.from(this.#random.bytes(20_000))];
    await this.bucket.must('PUT', `${key}?partNumber=1&uploadId=${id}`, content);
    this.#add({ kind: 'upload', key, id, content }, fate);
  }

  /** Moves the end of the key's first version to `day`. If the request fails, either fate is possible. */
  async reschedule(key: string, day: number, request: (specimen: Specimen) => Promise<unknown>): Promise<void> {
    const specimen = this.specimens.find((each) => each.key === key) as Specimen;
    Object.assign(specimen, { safeDay: Math.min(specimen.safeDay, day), dueDay: Infinity });
    await request(specimen);
    Object.assign(specimen, expiresOn(day));
  }

  #add(identity: Omit<Specimen, keyof Fate>, fate: Fate): Specimen {
    const specimen = { ...identity, safeDay: Infinity, dueDay: Infinity, ...fate };
    this.specimens.push(specimen);
    return specimen;
  }
}

/** Fills a bucket that has no versioning. An object of `bulkBytes` expires on day 2. */
export async function fillPlain(plain: SpecimenBucket, calendar: Calendar, bulkBytes: number): Promise<void> {
  const sizes = '<ObjectSizeGreaterThan>100</ObjectSizeGreaterThan><ObjectSizeLessThan>200</ObjectSizeLessThan>';
  const abort = '<DaysAfterInitiation>3</DaysAfterInitiation>';
  const rules = lifecycleOf(
    rule(prefix('logs/'), expireAfter(1)),
    rule(prefix('month/'), expireAfter(30)),
    rule(prefix('month/week/'), expireAfter(7)),
    rule(prefix('dated/'), `<Expiration><Date>${calendar.dateOf(4)}</Date></Expiration>`),
    rule(tag('life', 'short'), expireAfter(1)),
    rule(`<And>${prefix('tags/')}${tag('a', '1')}${tag('b', '2')}</And>`, expireAfter(3)),
    rule(`<And>${prefix('sizes/')}${sizes}</And>`, expireAfter(1)),
    rule(prefix('parts/'), `<AbortIncompleteMultipartUpload>${abort}</AbortIncompleteMultipartUpload>`),
    rule('', noncurrentAfter(1)),
    rule('', expireAfter(1), 'Disabled'),
  );
  await plain.bucket.must('PUT', '?lifecycle=', lifecycleOf(rule(prefix('pardoned'), expireAfter(1))));
  await plain.bucket.must('PUT', '?lifecycle=', rules);
  // The store has no such class. It must refuse the whole document, and so must not apply this expiration.
  const transition = '<Transition><Days>1</Days><StorageClass>GLACIER</StorageClass></Transition>';
  await plain.bucket.ask('PUT', '?lifecycle=', lifecycleOf(rule('', transition + expireAfter(2))));

  await plain.write('logs/bulk', expiresOn(2), { bytes: bulkBytes });
  await plain.copy(await plain.write('logs/source', expiresOn(2), { bytes: 140_000 }), 'copy');
  await plain.write('logs/renewed', expiresOn(2));
  for (const key of ['logs', 'logs0', 'old/logs/a', 'pardoned', 'parts/object']) await plain.write(key, stays);
  await plain.write('month/a', expiresOn(31));
  await plain.write('month/week/a', expiresOn(8));
  await plain.write('dated/a', expiresOn(4));
  for (const key of ['short', 'untagged']) await plain.write(key, expiresOn(2), tagged('life=short'));
  await plain.write('long', stays, tagged('life=long'));
  await plain.write('tags/both', expiresOn(4), tagged('a=1&b=2&c=3'));
  await plain.write('tags/one', stays, tagged('a=1'));
  await plain.write('both', stays, tagged('a=1&b=2'));
  for (const bytes of [101, 199]) await plain.write(`sizes/${bytes}`, expiresOn(2), { bytes });
  for (const bytes of [100, 200]) await plain.write(`sizes/${bytes}`, stays, { bytes });
  await plain.upload('parts/abandoned', expiresOn(4));
  await plain.upload('logs/slow', {});
}

/** Fills a bucket that has object lock, and so versioning. */
export async function fillVersioned(versioned: SpecimenBucket, calendar: Calendar): Promise<void> {
  const rules = lifecycleOf(
    rule(prefix(vanishingPrefix), expireAfter(1) + noncurrentAfter(1)),
    rule(prefix('hidden'), expireAfter(3)),
    rule(prefix('many'), noncurrentAfter(3, '<NewerNoncurrentVersions>2</NewerNoncurrentVersions>')),
    rule(prefix('replaced'), noncurrentAfter(3)),
    rule(prefix('deleted/'), '<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>'),
    rule(prefix('locked'), noncurrentAfter(1)),
  );
  await versioned.bucket.must('PUT', '?lifecycle=', rules);
  await versioned.write(`${vanishingPrefix}a`, { hiddenDay: 2, safeDay: 4 });
  await versioned.write('hidden', { hiddenDay: 4 });
  for (const fate of [expiresOn(4), expiresOn(4), {}, {}, stays]) await versioned.write('many', fate);
  await versioned.write('replaced', {});
  await versioned.write('deleted/version', {});
  await versioned.hide('deleted/version', stays);
  await versioned.hide('deleted/nothing', { safeDay: 0, dueDay: 1 });

  const retained = (mode: string, day: number): Shape => ({
    headers: { 'x-amz-object-lock-mode': mode, 'x-amz-object-lock-retain-until-date': calendar.dateOf(day) },
  });
  const held = { headers: { ...retained('GOVERNANCE', 1).headers, 'x-amz-object-lock-legal-hold': 'ON' } };
  for (const key of ['locked', `${attackedPrefix}a`]) {
    // The first of these retentions is extended on day 1.
    await versioned.write(key, expiresOn(3), retained('COMPLIANCE', 3));
    await versioned.write(key, expiresOn(30), retained('COMPLIANCE', 30));
    await versioned.write(key, expiresOn(4), retained('GOVERNANCE', 4));
    await versioned.write(key, {}, held);
  }
  await versioned.write('locked', stays);
  const lock = `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>
    <Mode>COMPLIANCE</Mode><Days>2</Days></DefaultRetention></Rule></ObjectLockConfiguration>`;
  await versioned.bucket.must('PUT', '?object-lock=', lock);
  await versioned.write(`${attackedPrefix}default`, expiresOn(2.5));
}

/** On day 1, clients change the fates of some specimens. */
export async function intervene(plain: SpecimenBucket, versioned: SpecimenBucket, calendar: Calendar): Promise<void> {
  await plain.reschedule('logs/renewed', 3, ({ key, content }) => plain.bucket.must('PUT', key, content));
  await plain.reschedule('untagged', Infinity, ({ key }) => plain.bucket.must('DELETE', `${key}?tagging=`));
  await versioned.reschedule('replaced', 5, ({ key }) => versioned.write(key, stays));
  const date = calendar.dateOf(16);
  const longer = `<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>${date}</RetainUntilDate></Retention>`;
  for (const key of ['locked', `${attackedPrefix}a`])
    await versioned.reschedule(key, 16, ({ id }) =>
      versioned.bucket.must('PUT', `${key}?retention=&versionId=${id}`, longer),
    );
}
