/** The options of the S3 API. */
import { address, addressRange, hostName, list, oneOf, path } from '../../base/config/value.ts';
import { scoped } from '../../contracts/options/scope.ts';
import { sharedOptions } from '../../contracts/options/shared.ts';
import { inTopic } from '../../contracts/options/topics.ts';

export const s3ApiOptions = {
  ...inTopic('S3 API', {
    listen: scoped('machine').option(
      address,
      { host: '127.0.0.1', port: 9000 },
      'address of the S3 API; port 0 picks a free one',
    ),
    hostDomains: scoped('site').option(
      list(hostName),
      [],
      'domain names for virtual-hosted requests (`BUCKET.NAME`); requests to other names are path-style',
    ),
    region: sharedOptions.region,
    signatureV2: scoped('site').option(
      oneOf('on', 'off'),
      'on',
      'accept presigned URLs in Signature Version 2, which boto3 and the AWS CLI create by default',
    ),
    tls: scoped('site').optional(
      oneOf('site', 'site-admin', 'off'),
      "use HTTPS from the site's own authority, as after `node init`; `site-admin` leaves the S3 API on HTTP",
    ),
    tlsNames: scoped('preset').option(
      list(hostName),
      [],
      'further host names and IPv4 addresses for the certificate of `tls: site`',
    ),
    tlsCert: scoped('file').optional(
      path,
      'certificate of the S3 API with its chain (PEM); with it, the S3 API uses HTTPS',
    ),
    tlsKey: scoped('file').optional(path, 'private key of the certificate (PEM)'),
    tlsClientCa: scoped('file').optional(
      path,
      'authorities (PEM) that sign client certificates; with it, every client needs one',
    ),
  }),
  ...inTopic('Load balancers', {
    trustedProxies: scoped('site').option(
      list(addressRange),
      [],
      'proxies whose `X-Forwarded-For` and `X-Forwarded-Proto` tell policies and the audit log who the client is',
    ),
  }),
};
