/** Bucket policies, and requests that they decide. */
import { script } from '../script.ts';
import { scriptWith, serverTarget } from '../server-target.ts';

function policyAnd(request: string, statement: object): Buffer {
  const Resource = ['arn:aws:s3:::bucket', 'arn:aws:s3:::bucket/*'];
  const Statement = [{ Effect: 'Allow', Principal: '*', Action: ['s3:Get*', 's3:ListBucket'], Resource, ...statement }];
  return script(`signed PUT /bucket?policy\n\n${JSON.stringify({ Version: '2012-10-17', Statement })}`, request);
}

const get = 'anonymous GET /bucket/key';

export const policies = serverTarget({
  seeds: [
    policyAnd(get, { Sid: 'a', Principal: { AWS: ['*'] } }),
    policyAnd(get, { Action: 's3:GetObject', Resource: 'arn:aws:s3:::bucket/<<2**>>k?y' }),
    policyAnd(`${get}\nreferer: <<9*a>>b\nuser-agent: <<3*a>>`, {
      Condition: { StringLike: { 'aws:Referer': [`*\${aws:UserAgent}b`, '<<2**a>>'] } },
    }),
    policyAnd(get, { Condition: { IpAddress: { 'aws:SourceIp': ['127.0.0.0/8', '::1/128'] } } }),
    policyAnd(get, { Condition: { DateGreaterThan: { 'aws:CurrentTime': '2020-01-01T00:00:00Z' } } }),
    policyAnd('anonymous GET /bucket?max-keys=5&prefix=a', {
      Action: 's3:ListBucket',
      Condition: { NumericLessThan: { 's3:max-keys': '10' }, StringEqualsIfExists: { 's3:prefix': 'a' } },
    }),
    policyAnd(get, { Condition: { Bool: { 'aws:SecureTransport': 'false' }, Null: { 'aws:Referer': 'true' } } }),
  ],
  async prepare(api) {
    await api.put('/bucket/key', 'hello');
    return scriptWith('signed GET /bucket?policyStatus');
  },
});
