import { Button, Center, Divider, Stack, Text, TextInput, Title } from '@mantine/core';
import type { SubmitEvent } from 'react';
import { consolePaths, type SessionEnd, type SignOnError } from '../../src/contracts/admin/console-contract.ts';
import { useChange } from '../api/change.ts';
import { signIn } from '../api/session.ts';
import { ErrorNotice, Notice } from '../ui/notice.tsx';
import { Prose } from '../ui/prose.tsx';
import { Brand } from './brand.tsx';

type Props = { readonly hasSingleSignOn: boolean; readonly ended: SessionEnd | undefined; readonly error: unknown };

const sessionEnds: Readonly<Record<SessionEnd, string>> = {
  expired: 'Your session has expired. Sign in again.',
  revoked: 'Your session has ended, because your key or role was disabled, deleted, replaced or signed out.',
  signed_out: 'You have signed out, perhaps in another tab.',
  unconfirmed: 'The catalog does not answer, so your session cannot be checked. The root key can still sign in.',
};

const signOnErrors = new Map<string | null, string>(
  Object.entries({
    expired: 'The sign-in took too long, or was begun in another browser. Try again.',
    refused:
      'Your identity provider did not confirm the sign-in. Try again; the audit log of the server has the reason.',
    unavailable: 'Your identity provider cannot be reached from the server. Try again later, or use an access key.',
    no_role:
      'You have no role in this store. Ask an administrator to give one to your group with `copyset role create`.',
    too_many_roles: 'Your groups have more roles than a session can hold. Ask an administrator to merge some.',
  } satisfies Record<SignOnError, string>),
);

export function SignInPage({ hasSingleSignOn, ended, error }: Props) {
  const attempt = useChange(signIn);
  const submit = (event: SubmitEvent<HTMLFormElement>) => {
    event.preventDefault();
    const form = new FormData(event.currentTarget);
    const field = (name: string) => (form.get(name) as string).trim();
    attempt.start({ accessKeyId: field('accessKeyId'), secretAccessKey: field('secretAccessKey') });
  };
  const next = new URLSearchParams({ next: location.pathname + location.search });
  const signOnError = signOnErrors.get(new URLSearchParams(location.search).get('error'));
  const reason = signOnError ?? (ended && !error ? sessionEnds[ended] : undefined);
  return (
    <Center component="main" mih="100vh" p="md">
      <title>Sign in · Copyset</title>
      <form onSubmit={submit} method="post" style={{ flex: '0 1 380px', minWidth: 0 }}>
        <Stack className="card" p="xl">
          <Brand />
          <Title order={1} size="1.25rem">
            Sign in
          </Title>
          <ErrorNotice error={attempt.error ?? error} />
          {reason !== undefined && attempt.isIdle && (
            <div role="alert">
              <Notice tone={signOnError ? 'bad' : 'warn'}>{reason}</Notice>
            </div>
          )}
          {hasSingleSignOn && (
            <>
              <Button component="a" href={`${consolePaths.singleSignOn}?${next}`}>
                Continue with single sign-on
              </Button>
              <Divider label="or use an access key" />
            </>
          )}
          <TextInput name="accessKeyId" label="Access key" autoComplete="username" required withAsterisk={false} />
          <TextInput
            name="secretAccessKey"
            label="Secret key"
            type="password"
            autoComplete="current-password"
            required
            withAsterisk={false}
          />
          <Button type="submit" variant={hasSingleSignOn ? 'default' : 'filled'} loading={attempt.isPending}>
            Sign in
          </Button>
          <Text size="xs" c="dimmed">
            <Prose>On the server, `copyset console` prints a link that signs you in.</Prose>
          </Text>
        </Stack>
      </form>
    </Center>
  );
}
