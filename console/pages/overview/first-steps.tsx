import { Button } from '@mantine/core';
import { Link } from 'wouter';
import { sh } from '../../../src/base/shell.ts';
import { useAdmin } from '../../api/admin.ts';
import { useCan, useSession } from '../../api/session.ts';
import { Section } from '../../ui/page.tsx';
import { Snippets } from '../../ui/snippets.tsx';

/** Shows how to store the first object, for as long as the store has no bucket. */
export function FirstSteps() {
  const { s3Url } = useSession();
  const buckets = useAdmin('listBuckets', { withoutCounting: true, limit: 1 }, { everyMs: 5000 }).data;
  const canCreate = useCan('admin:createBucket');
  if (buckets?.length !== 0) return null;
  const snippets = {
    'AWS CLI': sh`export AWS_ENDPOINT_URL=${s3Url}\naws s3 mb s3://models\naws s3 cp model.safetensors s3://models/`,
    Python: [
      'import boto3',
      `s3 = boto3.client("s3", endpoint_url=${JSON.stringify(s3Url)})`,
      's3.create_bucket(Bucket="models")',
      's3.upload_file("model.safetensors", "models", "model.safetensors")',
    ].join('\n'),
  };
  return (
    <Section
      title="Store your first object"
      description="Upload it here, or use any S3 client with an access key."
      actions={
        canCreate && (
          <Button component={Link} href="/objects">
            Create a bucket
          </Button>
        )
      }
    >
      <Snippets snippets={snippets} />
    </Section>
  );
}
