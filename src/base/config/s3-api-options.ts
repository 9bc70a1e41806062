/** The part of the table of options (options.ts) for the S3 API of a server. */
import { option, optional } from './option.ts';
import { address, duration, hostName, integer, list, oneOf, orAuto, path, regionName } from './value.ts';

export const s3ApiOptions = {
  listen: option(address, { host: '127.0.0.1', port: 9000 }, 'address of the S3 API; port 0 picks a free one'),
  hostDomains: option(
    list(hostName),
    [],
    'domain names for virtual-hosted requests (`BUCKET.NAME`); requests to other names are path-style',
  ),
  region: option(
    regionName,
    'us-east-1',
    'region that `serve` reports to clients, or that other commands sign requests for',
  ),
  signatureV2: option(
    oneOf('on', 'off'),
    'on',
    'accept presigned URLs in Signature Version 2, which boto3 and the AWS CLI create by default',
  ),
  tls: optional(
    oneOf('site', 'site-admin', 'off'),
    "use HTTPS from the site's own authority, as after `node init`; `site-admin` leaves the S3 API on HTTP",
  ),
  tlsNames: option(list(hostName), [], 'further host names and IPv4 addresses for the certificate of `tls: site`'),
  tlsCert: optional(path, 'certificate of the S3 API with its chain (PEM); with it, the S3 API uses HTTPS'),
  tlsKey: optional(path, 'private key of the certificate (PEM)'),
  tlsClientCa: optional(path, 'authorities (PEM) that sign client certificates; with it, every client needs one'),
  threads: option(
    orAuto(integer(0, 64)),
    'auto',
    'data threads for the S3 API and block transfers; 0 uses the main thread, `auto` depends on the number of cores',
  ),
  drainTimeoutMs: option(
    duration(0, 3_600_000),
    20_000,
    'how long running requests may take to finish after the server was told to stop; new requests are refused',
  ),
};
