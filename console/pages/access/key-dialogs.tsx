/** The dialogs that create, change and delete access keys. */
import { Text, TextInput } from '@mantine/core';
import { useInputState } from '@mantine/hooks';
import { sh } from '../../../src/base/shell.ts';
import type { AccessKeyStatus } from '../../../src/contracts/admin/contract.ts';
import { callAdmin } from '../../api/admin.ts';
import { useSession } from '../../api/session.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { Command } from '../../ui/command.tsx';
import { Notice } from '../../ui/notice.tsx';
import { useShowResult } from '../../ui/result.tsx';
import { useUnchangedFields } from './holder.ts';
import { PolicyEditor, usePolicyDraft } from './policy-editor.tsx';
import { useUnconfirmed } from './unconfirmed.tsx';

type Closable = { readonly onClose: () => void };
type Props = Closable & { readonly accessKey: AccessKeyStatus };

export function CreateDialog({ onClose }: Closable) {
  const [name, setName] = useInputState('');
  const draft = usePolicyDraft();
  const { isAdministrator } = useSession();
  const showResult = useShowResult();
  const run = async () => {
    const key = await callAdmin('createKey', { name, policy: draft.policy });
    showResult({ title: `The key ${name} is ready`, body: <Secret {...key} /> });
  };
  return (
    <ActionDialog
      title="Create an access key"
      label="Create"
      command={draft.addTo(sh`copyset key create ${name || 'NAME'}`)}
      isDisabled={name === '' || !draft.isComplete}
      isWide
      run={run}
      onClose={onClose}
    >
      <PolicyEditor {...draft}>
        <TextInput
          label="Name"
          placeholder="trainer"
          value={name}
          onChange={setName}
          autoComplete="off"
          data-autofocus
        />
      </PolicyEditor>
      {!isAdministrator && <Notice>The new key never has more permissions than yours.</Notice>}
    </ActionDialog>
  );
}

function Secret({ accessKeyId, secretAccessKey }: Readonly<Record<'accessKeyId' | 'secretAccessKey', string>>) {
  const { s3Url } = useSession();
  const variables = [
    sh`export AWS_ACCESS_KEY_ID=${accessKeyId}`,
    sh`export AWS_SECRET_ACCESS_KEY=${secretAccessKey}`,
    sh`export AWS_ENDPOINT_URL=${s3Url}`,
  ];
  const fields = {
    'Access key id': accessKeyId,
    'Secret access key': secretAccessKey,
    Environment: variables.join('\n'),
  };
  return (
    <>
      <Notice tone="warn">Store the secret now. It cannot be shown again.</Notice>
      {Object.entries(fields).map(([name, value]) => (
        <div key={name}>
          <Text fw={500} mb={4}>
            {name}
          </Text>
          <Command label={name.toLowerCase()}>{value}</Command>
        </div>
      ))}
    </>
  );
}

export function PolicyDialog({ accessKey, onClose }: Props) {
  const { accessKeyId, name, policy } = accessKey;
  const checkUnchanged = useUnchangedFields(accessKey, ['policy']);
  const draft = usePolicyDraft(policy);
  return (
    <ActionDialog
      title={`Change the policy of ${name}`}
      label="Save"
      command={draft.addTo(sh`copyset key set ${accessKeyId}`)}
      isDisabled={!draft.isComplete}
      isWide
      run={() => checkUnchanged().then(() => callAdmin('setKey', { accessKeyId, policy: draft.policy }))}
      onClose={onClose}
    >
      <PolicyEditor {...draft} />
    </ActionDialog>
  );
}

export function SwitchDialog({
  accessKey: { accessKeyId, name },
  enabled,
  onClose,
}: Props & { readonly enabled: boolean }) {
  const label = enabled ? 'Enable' : 'Disable';
  const showUnconfirmed = useUnconfirmed();
  return (
    <ActionDialog
      title={`${label} the key ${name}`}
      label={label}
      command={sh`copyset key set ${accessKeyId} --${label.toLowerCase()}`}
      run={() => callAdmin('setKey', { accessKeyId, enabled }).catch(showUnconfirmed)}
      onClose={onClose}
    >
      <Text>
        {enabled
          ? 'The store accepts the key again. Its earlier sessions and share links stay ended.'
          : 'The store rejects all requests of this key, and of the keys under it, until you enable it.'}
      </Text>
    </ActionDialog>
  );
}

/** `below` has the keys that were created under this one. */
export function DeleteDialog({ accessKey, below, onClose }: Props & { readonly below: readonly AccessKeyStatus[] }) {
  const { accessKeyId, name } = accessKey;
  const showUnconfirmed = useUnconfirmed();
  return (
    <ActionDialog
      title={`Delete the key ${name}`}
      label="Delete"
      command={sh`copyset key rm ${accessKeyId}`}
      confirmName={name}
      run={() => callAdmin('removeKey', { accessKeyId }).catch(showUnconfirmed)}
      onClose={onClose}
    >
      <Text>The key stops working at once, and cannot be brought back. The objects that it has written stay.</Text>
      {below.length > 0 && (
        <Notice tone="warn">
          These keys were created under it, and are deleted too: {below.map((key) => key.name).join(', ')}.
        </Notice>
      )}
    </ActionDialog>
  );
}
