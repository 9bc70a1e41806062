/** The cells that the lists of keys and of roles have in common. */
import { Anchor } from '@mantine/core';
import type { AccessKeyStatus } from '../../../src/contracts/admin/contract.ts';
import { Dialog } from '../../ui/action-dialog.tsx';
import { useParameter } from '../../ui/actions.tsx';
import { Command } from '../../ui/command.tsx';
import { Badge } from '../../ui/state.tsx';
import { describePolicy, reformat } from './templates.ts';

type State = { readonly state: AccessKeyStatus['state']; readonly isDisabledOnlyHere?: boolean | undefined };

export function StateBadge({ state, isDisabledOnlyHere }: State) {
  return (
    <Badge tone={state === 'active' ? 'good' : 'warn'}>
      {isDisabledOnlyHere ? 'disabled at this site only' : state}
    </Badge>
  );
}

/** Says what a policy allows, and shows its JSON on a click. */
export function PolicyLink({ id, name, policy }: Readonly<Record<'id' | 'name' | 'policy', string>>) {
  const [open, setOpen] = useParameter('policy');
  return (
    <>
      <Anchor
        component="button"
        type="button"
        ta="left"
        miw="8rem"
        onClick={() => setOpen(id)}
        style={{ overflowWrap: 'anywhere' }}
      >
        {describePolicy(policy)}
      </Anchor>
      {open === id && (
        <Dialog title={`The policy of ${name}`} onClose={() => setOpen('')}>
          <Command label="policy">{reformat(policy, 2)}</Command>
        </Dialog>
      )}
    </>
  );
}
