/** Uploads from HTML forms, with their policies. */
import { testKey } from '../../support/s3-api.ts';
import { script } from '../script.ts';
import { scriptWith, serverTarget } from '../server-target.ts';

function form(fields: Readonly<Record<string, string>>, more: readonly unknown[] = []): Buffer {
  const conditions = [
    { bucket: 'bucket' },
    ...Object.keys(fields).map((name) => ['starts-with', `$${name}`, '']),
    ...more,
  ];
  const policy = JSON.stringify({ expiration: '2999-01-01T00:00:00Z', conditions });
  const all = { ...fields, AWSAccessKeyId: testKey.accessKeyId, policy: '$POLICY', signature: '$SIGNATURE' };
  const part = (name: string, value: string) => `--b\r\nContent-Disposition: form-data; ${name}\r\n\r\n${value}\r\n`;
  const parts = Object.entries(all).map(([name, value]) => part(`name="${name}"`, value));
  const file = part('name="file"; filename="key"\r\nContent-Type: text/plain', '<<2*hello>>');
  return script(
    `form POST /bucket\ncontent-type: multipart/form-data; boundary=b\n\n${policy}\n${parts.join('')}${file}--b--\r\n`,
  );
}

export const forms = serverTarget({
  seeds: [
    form({ key: 'key' }, [['content-length-range', 1, 100]]),
    form({ key: `\${filename}`, 'x-amz-meta-a': '<<2*b>>', 'Content-Type': 'a/b', success_action_status: '201' }),
    form({ key: 'key', success_action_redirect: 'https://example.com/a?b=c', acl: 'private' }, [['eq', '$key', 'key']]),
    form({ key: 'key', tagging: '<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>' }),
  ],
  prepare: async () => scriptWith('signed GET /bucket/key'),
});
