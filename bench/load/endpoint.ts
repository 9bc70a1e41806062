export type HttpEndpoint = {
  readonly host: string;
  readonly port: number;
  readonly isTls?: boolean;
  /** The server's certificate, unless it is that of write-certificate.ts. */
  readonly ca?: string;
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
};

export const bucket = 'bench';
