/** Creates or changes a role. The rarer settings, such as the issuer's CA, are left to the command line. */
import { SimpleGrid, Textarea, TextInput } from '@mantine/core';
import { useInputState } from '@mantine/hooks';
import { sh, withFlags } from '../../../src/base/shell.ts';
import type { RoleStatus } from '../../../src/contracts/admin/role-service.ts';
import { callAdmin } from '../../api/admin.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { useUnchangedFields } from './holder.ts';
import { PolicyEditor, usePolicyDraft } from './policy-editor.tsx';

const linesOf = (text: string) => text.split('\n').flatMap((line) => line.trim() || []);

type Lists = Pick<RoleStatus, 'groups' | 'subjects' | 'audiences'>;

function flagsOf(lists: Lists, before: Lists | undefined): string[] {
  // An empty value removes the entries that the role has.
  return (['groups', 'subjects', 'audiences'] as const).flatMap((list) =>
    (lists[list].length === 0 && before?.[list].length ? [''] : lists[list]).map(
      (value) => sh`--${list.slice(0, -1)} ${value}`,
    ),
  );
}

export function RoleDialog({ before, onClose }: { readonly before?: RoleStatus; readonly onClose: () => void }) {
  const [name, setName] = useInputState(before?.name ?? '');
  const [groups, setGroups] = useInputState(before?.groups.join('\n') ?? '');
  const [subjects, setSubjects] = useInputState(before?.subjects.join('\n') ?? '');
  const [issuer, setIssuer] = useInputState(before?.issuer ?? '');
  const [audiences, setAudiences] = useInputState(before?.audiences.join('\n') ?? '');
  const draft = usePolicyDraft(before?.policy);
  const checkUnchanged = useUnchangedFields(before, ['policy', 'groups', 'subjects', 'issuer', 'audiences']);
  const lists = { groups: linesOf(groups), subjects: linesOf(subjects), audiences: linesOf(audiences) };
  const input = { name, policy: draft.policy, ...lists, ...(issuer && { issuer }) };
  const command = withFlags(
    sh`copyset role ${before ? 'set' : 'create'} ${name || 'NAME'}`,
    ...flagsOf(lists, before),
    issuer && sh`--issuer ${issuer}`,
  );
  return (
    <ActionDialog
      title={before ? `Change the role ${name}` : 'Create a role'}
      label={before ? 'Save' : 'Create'}
      command={draft.addTo(command)}
      isDisabled={name === '' || !draft.isComplete || (before?.issuer !== undefined && issuer === '')}
      isWide
      run={() => checkUnchanged().then(() => callAdmin(before ? 'setRole' : 'createRole', input))}
      onClose={onClose}
    >
      <PolicyEditor {...draft}>
        {before === undefined && (
          <TextInput
            label="Name"
            placeholder="researchers"
            value={name}
            onChange={setName}
            autoComplete="off"
            data-autofocus
          />
        )}
      </PolicyEditor>
      <SimpleGrid cols={{ base: 1, sm: 2 }} spacing="lg" verticalSpacing="xs">
        <Textarea
          label="Groups"
          description="OpenID groups whose members have the role, one per line"
          value={groups}
          onChange={setGroups}
        />
        <Textarea
          label="Subjects"
          description="Such as system:serviceaccount:ml:*, one per line"
          value={subjects}
          onChange={setSubjects}
        />
        <TextInput
          label="Issuer"
          placeholder={before?.issuer ? undefined : 'By default single sign-on, or this cluster'}
          value={issuer}
          onChange={setIssuer}
        />
        <Textarea
          label="Audiences"
          placeholder="By default the console’s client id"
          rows={1}
          value={audiences}
          onChange={setAudiences}
        />
      </SimpleGrid>
    </ActionDialog>
  );
}
