/** The headers that are stored with an object. They are part of the contract in store.ts. */

export type ObjectHeaders = {
  readonly contentType?: string | undefined;
  readonly contentEncoding?: string | undefined;
  readonly cacheControl?: string | undefined;
  readonly contentDisposition?: string | undefined;
  readonly contentLanguage?: string | undefined;
  readonly expires?: string | undefined;
  /** The header x-amz-website-redirect-location. It is stored and returned, but never causes a redirect. */
  readonly websiteRedirect?: string | undefined;
  /** The x-amz-meta-* headers. The names are in lower case and have no prefix. */
  readonly metadata: Readonly<Record<string, string>>;
};
