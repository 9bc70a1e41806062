/**
 * What the web console exchanges with its server, besides the operations of the admin API (contract.ts). All requests
 * go to the origin that served the page, and carry the session in a cookie that scripts cannot read. Errors have the
 * same JSON as those of the admin API. The status 401 means that there is no valid session.
 */

export const consolePaths = {
  /**
   * GET answers with a `Session`, or `SignedOut`. POST takes a `SignIn` and answers with a `Session`. DELETE signs out.
   */
  session: '/session',
  /** The browser navigates here for single sign-on, and returns to the path in the parameter `next`. */
  singleSignOn: '/session/sso',
  /** The OpenID provider sends the browser here. A failure leads to `/?error=CODE`, with a `SignOnError`. */
  signOnCallback: '/session/sso/callback',
  /** POST takes up to 200 `Permission`s, and answers with one boolean for each. */
  permissions: '/session/permissions',
  /** POST takes a `ShareRequest`, and answers with a `ShareLink`. */
  share: '/session/share',
  /**
   * Makes any S3 request as the user of the session. The parameter `target` has its path and query, because a browser
   * would remove the segments `.` and `..` from a path. The response is that of the S3 API, but never a document:
   * a GET has the object's Content-Type only if no browser runs scripts in that type. The object's own Content-Type,
   * Content-Encoding, Cache-Control and so on are in headers such as `x-copyset-stored-content-type`.
   */
  s3: '/s3',
  /** GET answers with a tar archive of the folder that the parameters `bucket` and `prefix` name. */
  archive: '/s3/archive',
} as const;

export type Session = {
  readonly isSignedIn: true;
  /** The name of the access key, or the name that the OpenID provider reported. */
  readonly name: string;
  readonly expiresAtMs: number;
  /** Whether operations that are reserved for full administrators are allowed. */
  readonly isAdministrator: boolean;
  /** The address that S3 clients should use. */
  readonly s3Url: string;
  readonly version: string;
  /** The buckets and prefixes that the user's policies name. They lead a user who may not list the buckets. */
  readonly places: readonly { readonly bucket: string; readonly prefix: string }[];
};

export type SignedOut = {
  readonly isSignedIn: false;
  readonly hasSingleSignOn: boolean;
  /** Why the session in the cookie is not valid any more. Undefined without a cookie. */
  readonly ended?: SessionEnd | undefined;
};

/** `revoked` concerns the key or a role. `unconfirmed` means that the catalog cannot say whether it has ended. */
export type SessionEnd = 'expired' | 'revoked' | 'signed_out' | 'unconfirmed';

export type SignOnError = 'expired' | 'refused' | 'unavailable' | 'no_role' | 'too_many_roles';

/** `link` is the token in the fragment of a sign-in link: `/#link=TOKEN`. */
export type SignIn = { readonly accessKeyId: string; readonly secretAccessKey: string } | { readonly link: string };

/** `action` is as in policies, such as `s3:PutObject` or `admin:drainNode`. `prefix` is for listings. */
export type Permission = {
  readonly action: string;
  readonly bucket?: string | undefined;
  readonly key?: string | undefined;
  readonly prefix?: string | undefined;
};

export type ShareRequest = {
  readonly bucket: string;
  readonly key: string;
  readonly versionId?: string | undefined;
  readonly seconds: number;
};

/** A presigned URL. It may expire earlier than requested. */
export type ShareLink = { readonly url: string; readonly expiresAtMs: number };
