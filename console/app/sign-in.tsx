import { Button, Center, Divider, Stack, Text, TextInput, Title } from '@mantine/core';
import { useMutation } from '@tanstack/react-query';
import type { SubmitEvent } from 'react';
import { consolePaths } from '../../src/admin/console-contract.ts';
import { signIn } from '../api/session.ts';
import { ErrorNotice } from '../ui/notice.tsx';
import { Prose } from '../ui/prose.tsx';
import { Brand } from './brand.tsx';

type Props = { readonly hasSingleSignOn: boolean; readonly error: unknown };

export function SignInPage({ hasSingleSignOn, error }: Props) {
  const attempt = useMutation({ mutationFn: signIn, gcTime: 0 });
  const submit = (event: SubmitEvent<HTMLFormElement>) => {
    event.preventDefault();
    const form = new FormData(event.currentTarget);
    const field = (name: string) => (form.get(name) as string).trim();
    attempt.mutate({ accessKeyId: field('accessKeyId'), secretAccessKey: field('secretAccessKey') });
  };
  const next = new URLSearchParams({ next: location.pathname + location.search });
  return (
    <Center component="main" mih="100vh" p="md">
      <title>Sign in · Copyset</title>
      <form onSubmit={submit} method="post">
        <Stack className="card" w={380} maw="100%" p="xl">
          <Brand />
          <Title order={1} size="1.25rem">
            Sign in
          </Title>
          <ErrorNotice error={attempt.error ?? error} />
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
