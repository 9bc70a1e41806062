/** Tells clients whose token they have, and what it may do. */

import type { Reply } from '../../../api/s3/operation.ts';
import { repositoryKey } from '../../../contracts/hub/layout.ts';
import { tokenAdvice } from '../authenticate.ts';
import { hubError } from '../errors.ts';
import { findRepository } from '../lookup.ts';
import { jsonReply } from '../replies.ts';
import type { HubCall, Route } from '../route.ts';
import { userName } from '../user-name.ts';

/** Clients only show the role. The permissions of a key may differ for each repository. */
async function whoAmI({ identity }: HubCall): Promise<Reply> {
  if (identity.kind === 'anonymous') throw hubError('InvalidToken', `This is not a token of Copyset. ${tokenAdvice}`);
  const name = userName(identity);
  const auth = { type: 'access_token', accessToken: { displayName: `copyset-${name}`, role: 'fineGrained' } };
  return jsonReply({ type: 'user', id: identity.accessKeyId, name, fullname: name, orgs: [], auth });
}

async function checkRead(call: HubCall): Promise<Reply> {
  await findRepository(call);
  return jsonReply({});
}

async function checkWrite(call: HubCall): Promise<Reply> {
  await call.require('s3:PutObject', repositoryKey(await findRepository(call)));
  return jsonReply({});
}

export const accessRoutes: readonly Route[] = [
  { name: 'HubWhoAmI', methods: ['GET'], path: '/api/whoami-v2', handle: whoAmI },
  { name: 'HubCheckAccess', methods: ['GET'], path: '/api/:type/:id/auth-check', handle: checkRead },
  { name: 'HubCheckAccess', methods: ['GET'], path: '/api/:type/:id/auth-check/write', handle: checkWrite },
];
