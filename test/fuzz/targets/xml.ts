/** The XML documents of the S3 API. Each script also reads back what it has set. */
import { hash } from 'node:crypto';
import { elementTexts } from '../../support/s3-api.ts';
import { script } from '../script.ts';
import { scriptWith, serverTarget } from '../server-target.ts';
import { latin1 } from '../target.ts';

const element = (name: string, ...content: readonly string[]) => `<${name}>${content.join('')}</${name}>`;
const tag = element('Tag', element('Key', 'a'), element('Value', '<![CDATA[<<2*c>> ]]>'));

const settings = {
  tagging: element('Tagging', element('TagSet', element('Tag', element('Key', 'a'), element('Value', '&#98;')))),
  versioning: `<?xml version="1.0"?><!-- a -->${element('VersioningConfiguration', element('Status', 'Enabled'))}`,
  cors: element(
    'CORSConfiguration',
    element(
      'CORSRule',
      element('AllowedOrigin', 'http://*'),
      element('AllowedMethod', 'GET'),
      element('ExposeHeader', 'a'),
    ),
  ),
  lifecycle: element(
    'LifecycleConfiguration',
    element(
      'Rule',
      element('ID', 'a rule'),
      element('Status', 'Enabled'),
      element('Filter', element('And', element('Prefix', 'k'), element('ObjectSizeGreaterThan', '1'))),
      element('Expiration', element('Days', '30')),
    ),
  ),
  publicAccessBlock: element('PublicAccessBlockConfiguration', element('BlockPublicAcls', 'true')),
  notification: '<NotificationConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"/>',
};

const part = element('Part', element('PartNumber', '1'), element('ETag', `"${hash('md5', 'hello')}"`));
const objects = `<<2*${element('Object', element('Key', 'key'))}>>`;

export const xml = serverTarget({
  seeds: [
    ...Object.entries(settings).map(([name, text]) =>
      script(`signed PUT /bucket?${name}\n\n${text}`, `signed GET /bucket?${name}`),
    ),
    script(`signed PUT /bucket/key?tagging\n\n${element('Tagging', element('TagSet', tag))}`),
    script(`signed POST /bucket?delete\n\n${element('Delete', objects, element('Quiet', 'false'))}`),
    script(`signed POST /bucket/key?uploadId=UPLOAD\n\n${element('CompleteMultipartUpload', part)}`),
  ],
  async prepare(api) {
    await api.put('/bucket/key', 'hello');
    const [id = ''] = elementTexts((await api.post('/bucket/key?uploads')).text, 'UploadId');
    await api.put(`/bucket/key?partNumber=1&uploadId=${id}`, 'hello');
    const connections = scriptWith('signed GET /bucket/key\norigin: http://a');
    return (input) => connections(latin1(input.toString('latin1').replace('UPLOAD', id)));
  },
});
