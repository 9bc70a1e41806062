/** What the console needs from the server that it runs in. */

import type { CallOptions } from '../../base/async/abort.ts';
import type { Random } from '../../base/random.ts';
import type { RoleStatus } from '../../contracts/admin/role-service.ts';
import type { HandlerOptions } from '../admin/http/handle.ts';
import type { AdminForBrowsers } from '../admin/http/server.ts';
import type { KeyGateOptions } from '../admin/key-gate.ts';
import type { SignOnSettings } from '../openid/sign-on.ts';
import type { S3Options } from '../s3/server.ts';
import type { EndedTokens } from './ended-tokens.ts';

export type SignOnDependencies = {
  readonly settings: SignOnSettings;
  readonly listRoles: (options: CallOptions) => Promise<readonly RoleStatus[]>;
  readonly count: (result: 'ok' | 'refused' | 'failed') => void;
};

export type ConsoleDependencies = KeyGateOptions &
  AdminForBrowsers &
  Pick<HandlerOptions, 'log' | 'audit'> & {
    readonly random: Random;
    readonly endedTokens: EndedTokens;
    readonly signOn?: SignOnDependencies | undefined;
    /** The secret that seals cookies and sign-in links. All nodes of a site have the same one. */
    readonly secret: () => string;
    readonly s3: Pick<S3Options, 'services' | 'log' | 'audit'> & {
      readonly region: string;
      readonly waiting: () => number;
    };
    /** The address on which the S3 API listens. */
    readonly endpoint: string;
    /** The addresses that users know, if the operator has configured them. */
    readonly s3Url: string | undefined;
    readonly consoleUrl: string | undefined;
    /** The directory with the built files. */
    readonly files: string;
    readonly version: string;
  };
