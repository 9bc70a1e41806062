/** The issuers of tokens that a server knows from its own configuration, so that roles need not describe them. */

/** The Kubernetes cluster in which the server runs. */
export type OwnCluster = {
  readonly issuer: string;
  /** Its authorities when the server started. Many clusters have the same issuer, so only these tell them apart. */
  readonly ca: string;
  /** The origin of the API server. */
  readonly apiUrl: string;
  /** The directory with the files `token` and `ca.crt`, which Kubernetes renews. */
  readonly accessDirectory: string;
};

export type KnownIssuers = {
  /** The provider of the console's single sign-on. */
  readonly signOn?: { readonly issuer: string; readonly ca?: string | undefined } | undefined;
  readonly kubernetes?: OwnCluster | undefined;
};
