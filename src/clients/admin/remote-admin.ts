/** Names a server on the network. The npm package exports this type, so this file must not need the types of Node. */

export type RemoteAdmin = {
  /** The URL of the admin API, or those of several nodes of one site. `http://` is allowed only for this machine. */
  readonly url: string | readonly string[];
  readonly credentials: {
    readonly accessKeyId: string;
    readonly secretAccessKey: string;
    readonly sessionToken?: string | undefined;
  };
  /** PEM texts: the authorities to trust instead of the usual ones, and a client certificate with its private key. */
  readonly tls?: { readonly ca?: string; readonly cert?: string; readonly key?: string } | undefined;
};
