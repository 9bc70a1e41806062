/** Shows and changes the limits of a team, which are stored with its topmost keys or with its role. */
import { NumberInput, SimpleGrid, Text } from '@mantine/core';
import { useState } from 'react';
import { sh } from '../../../src/base/shell.ts';
import type { TeamLimits } from '../../../src/base/teams/team.ts';
import { MiB } from '../../../src/base/units.ts';
import { describeLimits } from '../../../src/clients/terminal/describe-limits.ts';
import { callAdmin } from '../../api/admin.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import type { Action } from '../../ui/actions.tsx';
import { type Holder, isKey, useUnchangedFields } from './holder.ts';

const fields = [
  { limit: 'requests', input: 'maxRequests', flag: '--max-requests', label: 'Requests/s', unit: 1 },
  { limit: 'readBytes', input: 'maxReadBytes', flag: '--max-read', label: 'Reads in MiB/s', unit: MiB },
  { limit: 'writeBytes', input: 'maxWriteBytes', flag: '--max-write', label: 'Writes in MiB/s', unit: MiB },
] as const;

export function teamOf(holder: Holder): string {
  return `${isKey(holder) ? 'user' : 'role'}:${holder.name}`;
}

export function Limits({ limits }: { readonly limits: TeamLimits | undefined }) {
  return limits === undefined ? <Text c="dimmed">none</Text> : <Text>{describeLimits(limits)}</Text>;
}

/** `holder` is a role, or a key that has no parent. */
export function limitAction(holder: Holder, place: Pick<Action, 'id' | 'applies'>): Action {
  return {
    ...place,
    label: 'Change the limits',
    needs: { action: isKey(holder) ? 'admin:setKey' : 'admin:setRole', administrator: true },
    dialog: (onClose) => <LimitsDialog holder={holder} onClose={onClose} />,
  };
}

/** The dialog sends only the fields that the user has edited, so it neither rounds nor overwrites the others. */
function LimitsDialog({ holder, onClose }: { readonly holder: Holder; readonly onClose: () => void }) {
  const [edited, setEdited] = useState<Partial<Record<keyof TeamLimits, number | string>>>({});
  // The admin API takes 0 for no limit, but somebody who types 0 may well mean the opposite.
  const isWrong = (value: number | string = '') => value !== '' && !(Number(value) >= 1 && Number(value) <= 1e6);
  const changes = fields
    .filter(({ limit }) => edited[limit] !== undefined && !isWrong(edited[limit]))
    .map((field) => ({ ...field, rate: Math.round(Number(edited[field.limit]) * field.unit) }));
  const rates = Object.fromEntries(changes.map(({ input, rate }) => [input, rate]));
  const command = [
    isKey(holder) ? sh`copyset key set ${holder.accessKeyId}` : sh`copyset role set ${holder.name}`,
    ...changes.map(({ flag, rate, unit }) => `${flag} ${printRate(rate, unit)}`),
  ];
  const checkUnchanged = useUnchangedFields(holder, ['limits']);
  const run = async () => {
    await checkUnchanged();
    if (isKey(holder)) await callAdmin('setKey', { accessKeyId: holder.accessKeyId, ...rates });
    else await callAdmin('setRole', { name: holder.name, ...rates });
  };
  return (
    <ActionDialog
      title={`Change the limits of ${teamOf(holder)}`}
      label="Save"
      command={command.join(' ')}
      isDisabled={changes.length === 0 || Object.values(edited).some(isWrong)}
      {...{ run, onClose }}
    >
      <Text>
        The limits apply on each node, to all {isKey(holder) ? 'keys, child keys and sessions' : 'sessions'} of the team
        together. Clients that reach a limit get slower. An empty field means no limit.
      </Text>
      <SimpleGrid cols={{ base: 1, xs: 3 }}>
        {fields.map(({ limit, label, unit }) => (
          <NumberInput
            key={limit}
            label={label}
            placeholder="No limit"
            value={edited[limit] ?? ((holder.limits?.[limit] ?? 0) / unit || '')}
            onChange={(value) => setEdited({ ...edited, [limit]: value })}
            error={isWrong(edited[limit]) && 'Enter 1 to 1,000,000.'}
            decimalScale={unit === MiB ? 2 : 0}
            allowNegative={false}
            hideControls
          />
        ))}
      </SimpleGrid>
    </ActionDialog>
  );
}

/** Returns the exact value for a flag. */
function printRate(rate: number, unit: number): string {
  if (rate === 0) return 'off';
  if (unit !== MiB) return String(rate);
  return rate % MiB === 0 ? `${rate / MiB}MiB` : `${rate}B`;
}
