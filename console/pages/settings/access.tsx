/** The bucket's policy and its CORS rules. */
import { Button, Checkbox, Group, Text, Textarea, TextInput } from '@mantine/core';
import { useState } from 'react';
import { counted } from '../../../src/base/text/counted.ts';
import type { CorsRule } from '../../api/buckets.ts';
import { s3Xml, useS3 } from '../../api/s3.ts';
import { textOf } from '../../api/xml.ts';
import { Notice } from '../../ui/notice.tsx';
import { Badge } from '../../ui/state.tsx';
import { type BucketProps, DocumentDialog, type Editor, Rules, Setting, useSetting } from './setting.tsx';

export function Policy({ bucket }: BucketProps) {
  const { query, current, mayChange } = useSetting(bucket, 'policy');
  const text = current === null ? '' : JSON.stringify(JSON.parse(current), undefined, 2);
  return (
    <Setting
      title="Policy"
      description="Allows or denies requests to this bucket, in addition to the policies of keys."
      query={query}
      edit={mayChange && ((onClose) => <EditPolicy current={text} {...{ bucket, onClose }} />)}
    >
      {current === null ? (
        <Text>None. The policies of keys decide.</Text>
      ) : (
        <details>
          <summary>
            {counted([JSON.parse(current).Statement].flat().length, 'statement')} <PublicBadge bucket={bucket} />
          </summary>
          <pre style={{ marginTop: 8 }}>{text}</pre>
        </details>
      )}
    </Setting>
  );
}

function PublicBadge({ bucket }: BucketProps) {
  const { data: isPublic } = useS3({ action: 's3:GetBucketPolicyStatus', bucket }, 'status', async (signal) => {
    return textOf(await s3Xml('GET', { bucket, query: { policyStatus: '' }, signal }), 'IsPublic') === 'true';
  });
  return isPublic && <Badge tone="warn">Public</Badge>;
}

function EditPolicy({ bucket, current, onClose }: Editor<string>) {
  const [text, setText] = useState(current);
  const isEmpty = text.trim() === '';
  const isForEverybody = /"Principal"\s*:\s*(\{\s*"AWS"\s*:\s*(\[\s*)?)?"\*"/.test(text) && text.includes('"Allow"');
  const statement = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: `arn:aws:s3:::${bucket}/*` };
  const publicRead = JSON.stringify({ Version: '2012-10-17', Statement: [statement] }, undefined, 2);
  return (
    <DocumentDialog
      title="Bucket policy"
      label="Save"
      name="policy"
      value={isEmpty ? null : text}
      confirmName={isForEverybody || (isEmpty && current !== '') ? bucket : undefined}
      isWide
      {...{ bucket, onClose }}
    >
      <Textarea
        label="Policy as JSON"
        description="It has the format of Amazon S3. An empty text removes the policy."
        rows={12}
        spellCheck={false}
        styles={{ input: { fontFamily: 'var(--mantine-font-family-monospace)', fontSize: '0.78rem' } }}
        value={text}
        onChange={(event) => setText(event.currentTarget.value)}
        data-autofocus
      />
      {text === '' && (
        <Button variant="default" size="xs" w="fit-content" onClick={() => setText(publicRead)}>
          Start with public downloads
        </Button>
      )}
      {isForEverybody && <Notice tone="warn">A statement applies to everybody, including people without a key.</Notice>}
    </DocumentDialog>
  );
}

export function Cors({ bucket }: BucketProps) {
  const { query, current, mayChange } = useSetting(bucket, 'cors');
  const rules = current?.CORSRules ?? [];
  const describe = ({ AllowedOrigins, AllowedMethods }: CorsRule) => ({
    title: AllowedOrigins.join(', '),
    text: AllowedMethods.join(', '),
  });
  const remove = (others: readonly CorsRule[], title: string, onClose: () => void) => (
    <DocumentDialog
      title="Remove a CORS rule"
      label="Remove"
      name="cors"
      value={others.length === 0 ? null : { CORSRules: others }}
      {...{ bucket, onClose }}
    >
      <Text>Pages from {title} lose the access that this rule gives them.</Text>
    </DocumentDialog>
  );
  return (
    <Setting
      title="CORS"
      description="Lets web pages from other origins use the bucket. This console needs no rule."
      label="Add rule"
      query={query}
      edit={mayChange && ((onClose) => <AddCorsRule current={rules} {...{ bucket, onClose }} />)}
    >
      <Rules rules={rules} describe={describe} remove={mayChange && remove} />
    </Setting>
  );
}

function AddCorsRule({ bucket, current, onClose }: Editor<readonly CorsRule[]>) {
  const [origins, setOrigins] = useState('');
  const [AllowedMethods, setMethods] = useState(['GET', 'HEAD']);
  const AllowedOrigins = origins.match(/[^\s,]+/g)?.map((origin) => origin.replace(/\/$/, '')) ?? [];
  const rule = { AllowedOrigins, AllowedMethods, AllowedHeaders: ['*'], ExposeHeaders: ['ETag'] };
  return (
    <DocumentDialog
      title="Add a CORS rule"
      label="Add rule"
      name="cors"
      value={{ CORSRules: [...current, rule] }}
      isDisabled={AllowedOrigins.length === 0 || AllowedMethods.length === 0}
      {...{ bucket, onClose }}
    >
      <TextInput
        label="Origins"
        description="Separate several with commas. Each may contain one *."
        placeholder="https://app.example.com"
        value={origins}
        onChange={(event) => setOrigins(event.currentTarget.value)}
        data-autofocus
      />
      <Checkbox.Group label="Methods" value={AllowedMethods} onChange={setMethods}>
        <Group mt="xs">
          {['GET', 'HEAD', 'PUT', 'POST', 'DELETE'].map((method) => (
            <Checkbox key={method} value={method} label={method} />
          ))}
        </Group>
      </Checkbox.Group>
    </DocumentDialog>
  );
}
