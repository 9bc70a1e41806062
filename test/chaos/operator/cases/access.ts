/** The commands for access keys and roles. Their effect must reach every node of every site. */

import { readFile, writeFile } from 'node:fs/promises';
import type { RoleStatus } from '../../../../src/contracts/admin/role-service.ts';
import { findText } from '../../../support/client.ts';
import { writeIamExport } from '../../../support/iam-export.ts';
import type { Key } from '../../clients/endpoints.ts';
import { policyOf } from '../../deployment/accounts.ts';
import { adminPort, rootKey } from '../../deployment/deployment.ts';
import type { Node } from '../../deployment/node.ts';
import { localBucketOf } from '../../deployment/plan.ts';
import { dangerous, onlyInDrills, type Topic } from '../case.ts';
import { check, checkEqual, type Desk, uniqueName } from '../desk.ts';
import { newContent } from '../fixtures.ts';

type Credentials = Key & { readonly sessionToken?: string };

/** Returns the file of a policy that allows listing one prefix, and nothing else in any bucket. */
async function policyFor(desk: Desk, prefix: string): Promise<string> {
  const file = desk.newPath();
  const listing = {
    Effect: 'Allow',
    Action: 's3:ListBucket',
    Resource: '*',
    Condition: { StringLike: { 's3:prefix': prefix } },
  };
  await writeFile(file, policyOf(listing));
  return file;
}

async function newKey(home: Desk, prefix = 'one', flags = ''): Promise<Key> {
  return await home.value(`key create ${uniqueName()} --policy ${await policyFor(home, prefix)} ${flags}`);
}

/** Returns those of the prefixes `one` and `two` that the key may list. */
async function allowedPrefixes(desk: Desk, key: Credentials): Promise<string[]> {
  const headers = key.sessionToken === undefined ? [] : ([['x-amz-security-token', key.sessionToken]] as const);
  const allowed: string[] = [];
  for (const prefix of ['one', 'two']) {
    const answer = await desk.ask('GET', `${localBucketOf(desk.node.site)}?list-type=2&prefix=${prefix}`, {
      key,
      headers,
    });
    if (answer.status === 200) allowed.push(prefix);
  }
  return allowed;
}

/** The site of the command must follow at once, and the others soon. A random run may have cut those off. */
async function checkAccess(home: Desk, key: Credentials, prefixes: readonly string[]): Promise<void> {
  const compare = async (node: Node) =>
    checkEqual(await allowedPrefixes(home.at(node), key), prefixes, `what ${key.accessKeyId} may list at ${node.name}`);
  const { plan, deployment } = home.world;
  for (const node of plan.drill === undefined ? [home.node] : deployment.nodes)
    await (node.site === home.node.site ? compare(node) : home.until('the other site', () => compare(node)));
}

/** Returns undefined if the key may not assume the role. */
async function assume(desk: Desk, arn: string, key: Key): Promise<Credentials | undefined> {
  const form = new URLSearchParams({
    Action: 'AssumeRole',
    Version: '2011-06-15',
    RoleArn: arn,
    RoleSessionName: 'desk',
  });
  const headers = [['content-type', 'application/x-www-form-urlencoded']] as const;
  const { status, body } = await desk.ask('POST', '', {
    key,
    headers,
    body: Buffer.from(form.toString()),
    service: 'sts',
  });
  const text = (name: string) => findText(body.toString(), name) ?? '';
  if (status !== 200) return undefined;
  return {
    accessKeyId: text('AccessKeyId'),
    secretAccessKey: text('SecretAccessKey'),
    sessionToken: text('SessionToken'),
  };
}

/** Returns a role that may list `two`, with a working session of a key that may list `one`. */
async function newRole(home: Desk) {
  const [name, key] = [uniqueName(), await newKey(home)];
  const { arn } = await home.value<{ arn: string }>(
    `role create ${name} --policy ${await policyFor(home, 'two')} --key ${key.accessKeyId}`,
  );
  const session = await assume(home, arn, key);
  check(session, 'the trusted key can assume the role');
  await checkAccess(home, session, ['two']);
  return { name, arn, key, session };
}

function atHome(story: (home: Desk) => Promise<void>) {
  return async (desk: Desk) => await story(await desk.atGroupHome());
}

async function replaceRootKey(desk: Desk): Promise<void> {
  const { deployment } = desk.world;
  const home = await desk.atGroupHome();
  const { key, session } = await newRole(home);
  const administrator = await home.value<Key>(`key create ${uniqueName()} --admin full`);
  await checkAccess(home, administrator, ['one', 'two']);
  const [old, secret, file] = [{ ...rootKey }, newContent(20).toString('hex'), desk.newPath()];
  await writeFile(file, secret);
  for (const each of desk.inAllSites()) {
    await each.change(`key replace-root --root-secret-key-file ${file}`);
    check(
      (await each.status()).issues.some(({ code }) => code === 'root_key.not_replaced'),
      '`status` asks for a restart',
    );
  }
  const servers = deployment.nodes.map((node) => desk.at(node));
  await Promise.all(servers.map((each) => each.stop()));
  await writeFile(deployment.shared('secret'), secret);
  rootKey.secretAccessKey = secret;
  await Promise.all(servers.map((each) => each.start()));
  await checkAccess(home, rootKey, ['one', 'two']);
  await checkAccess(home, key, ['one']);
  for (const revoked of [old, administrator, session]) await checkAccess(home, revoked, []);
  await writeFile(file, old.secretAccessKey);
  await home.refused(`key replace-root --root-secret-key-file ${file}`, /replaced|earlier|before/);
}

export const access: Topic = {
  drillsOn: ['cluster and replica'],
  commands: {
    'key create': {
      'with a policy': atHome(async (home) => await checkAccess(home, await newKey(home), ['one'])),
      'under a narrower key': atHome(async (home) => {
        const parent = await newKey(home);
        await checkAccess(home, await newKey(home, '*', `--parent ${parent.accessKeyId}`), ['one']);
      }),
      'a reader of the admin API': atHome(async (home) => {
        await checkAccess(home, await home.value(`key create ${uniqueName()} --admin read-only`), []);
      }),
    },
    'key import': {
      'a user of MinIO': atHome(async (home) => {
        const [file, accessKeyId, secretKey] = [home.newPath(), uniqueName(), newContent(20).toString('hex')];
        await writeIamExport(file, {
          policies: { one: JSON.parse(await readFile(await policyFor(home, 'one'), 'utf8')) as object },
          users: { [accessKeyId]: { secretKey, status: 'enabled' } },
          user_mappings: { [accessKeyId]: { policy: 'one' } },
        });
        await home.change(`key import ${file} --yes`);
        await checkAccess(home, { accessKeyId, secretAccessKey: secretKey }, ['one']);
      }),
    },
    'key ls': {
      'without secrets': atHome(async (home) => {
        const { accessKeyId, secretAccessKey } = await newKey(home);
        const { out } = await home.run('key ls');
        check(out.includes(accessKeyId) && !out.includes(secretAccessKey), 'the list has the key, but not its secret');
      }),
    },
    'key set': {
      'a policy, off and on': atHome(async (home) => {
        const key = await newKey(home);
        const child = await newKey(home, '*', `--parent ${key.accessKeyId}`);
        const changes = [
          { flags: '--max-requests 100', prefixes: ['one'] },
          { flags: '--disable', prefixes: [] },
          { flags: `--policy ${await policyFor(home, 'two')}`, prefixes: [] },
          { flags: '--enable', prefixes: ['two'] },
        ];
        for (const { flags, prefixes } of changes) {
          await home.change(`key set ${key.accessKeyId} ${flags}`);
          for (const each of [key, child]) await checkAccess(home, each, prefixes);
        }
      }),
      'in the wrong site': onlyInDrills(
        atHome(async (home) => {
          const [key, other] = [await newKey(home), home.inSite('west')];
          await checkAccess(home, key, ['one']);
          await other.refused(`key set ${key.accessKeyId} --admin full`, /home/);
          await other.change(`key set ${key.accessKeyId} --disable`);
          checkEqual([await allowedPrefixes(home, key), await allowedPrefixes(other, key)], [[], []], 'the access');
          await other.refused(`key set ${key.accessKeyId} --enable`, /whole group/);
          await home.run(`key set ${key.accessKeyId} --enable`);
          await checkAccess(home, key, ['one']);
        }),
      ),
    },
    'key rm': {
      'with a child and a session': dangerous(
        atHome(async (home) => {
          const { key, session } = await newRole(home);
          const child = await newKey(home, 'one', `--parent ${key.accessKeyId}`);
          await checkAccess(home, child, ['one']);
          await home.change(`key rm ${key.accessKeyId}`);
          for (const each of [key, child, session]) await checkAccess(home, each, []);
        }),
      ),
      'while a site is down': onlyInDrills(
        atHome(async (home) => {
          const [key, other] = [await newKey(home), home.inSite('west')];
          await checkAccess(home, key, ['one']);
          await other.stop();
          await home.refused(`key rm ${key.accessKeyId}`, /west.* may still honor/);
          await other.start();
          await home.change(`key rm ${key.accessKeyId}`);
          await checkAccess(home, key, []);
        }),
      ),
    },
    'role create': {
      'for one key': atHome(async (home) => {
        checkEqual(
          await assume(home, (await newRole(home)).arn, await newKey(home)),
          undefined,
          'the session of another key',
        );
      }),
    },
    'role ls': {
      'with its keys': atHome(async (home) => {
        const { name, key } = await newRole(home);
        const row = (await home.rows<RoleStatus>('role ls')).find((each) => each.name === name);
        checkEqual(row?.accessKeys, [key.accessKeyId], 'the keys of the role');
      }),
    },
    'role set': {
      'a policy, and the end of sessions': atHome(async (home) => {
        const { name, session } = await newRole(home);
        await home.change(`role set ${name} --policy ${await policyFor(home, 'one')}`);
        await checkAccess(home, session, ['one']);
        await home.change(`role set ${name} --end-sessions`);
        await checkAccess(home, session, []);
      }),
      off: atHome(async (home) => {
        const { name, arn, key, session } = await newRole(home);
        await home.change(`role set ${name} --disable`);
        await checkAccess(home, session, []);
        checkEqual(await assume(home, arn, key), undefined, 'a new session');
      }),
    },
    'role rm': {
      'and a new role with its name': atHome(async (home) => {
        const { name, key, session } = await newRole(home);
        await home.change(`role rm ${name}`);
        await checkAccess(home, session, []);
        await home.run(`role create ${name} --policy ${await policyFor(home, 'two')} --key ${key.accessKeyId}`);
        await checkAccess(home, session, []);
      }),
    },
    console: {
      'a link that works once': onlyInDrills(async (desk) => {
        const link = new URL((await desk.value<{ url: string }>('console')).url).hash.replace('#link=', '');
        const address = `${desk.node.host.address}:${adminPort}`;
        // The console needs TLS, so the test acts as the trusted proxy that provides it.
        const request = {
          method: 'POST',
          headers: {
            origin: `https://${address}`,
            'x-forwarded-proto': 'https',
            'x-forwarded-for': '192.0.2.1',
            'content-type': 'application/json',
          },
          body: JSON.stringify({ link }),
        };
        const signIn = async () => await (await fetch(`http://${address}/session`, request)).text();
        const [first, second] = [await signIn(), await signIn()];
        check(first.includes('"isSignedIn":true'), `the link signs in: ${first}`);
        check(!second.includes('"isSignedIn":true'), 'the link works only once');
      }),
    },
    'key replace-root': { 'in all sites': onlyInDrills(dangerous(replaceRootKey)) },
  },
};
