/** The menu beside every page. */
import { ActionIcon, Box, Group, Text, useComputedColorScheme, useMantineColorScheme } from '@mantine/core';
import { useDidUpdate } from '@mantine/hooks';
import { LogOut, Moon, Sun } from 'lucide-react';
import { Suspense, useRef } from 'react';
import { Link, useLocation } from 'wouter';
import { useStatus } from '../api/admin.ts';
import { useChange } from '../api/change.ts';
import { signOut, useCan, useSession } from '../api/session.ts';
import { ErrorNotice } from '../ui/notice.tsx';
import { Brand } from './brand.tsx';
import { PageBoundary } from './page-boundary.tsx';
import { menu, Routes } from './routes.tsx';

export function Frame() {
  const [path] = useLocation();
  const main = useRef<HTMLElement>(null);
  // Keyboards and screen readers continue at the start of the new page.
  useDidUpdate(() => {
    main.current?.focus({ preventScroll: true });
    window.scrollTo(0, 0);
  }, [path]);
  return (
    <div className="frame">
      <a className="skip-link" href="#content">
        Skip to the content
      </a>
      <header className="sidebar">
        <Box px="sm">
          <Place />
        </Box>
        <nav aria-label="Pages">
          {menu.map((entry) => (
            <MenuLink key={entry.path} entry={entry} />
          ))}
        </nav>
        <Account />
      </header>
      <main id="content" ref={main} tabIndex={-1}>
        <PageBoundary key={path}>
          <Suspense>
            <Routes />
          </Suspense>
        </PageBoundary>
      </main>
    </div>
  );
}

function Place() {
  const { group, node } = useStatus().data ?? {};
  return <Brand place={[group && `Site ${group.self}`, node].filter(Boolean).join(' · ')} />;
}

function MenuLink({ entry: { path, label, icon: Icon, needs } }: { readonly entry: (typeof menu)[number] }) {
  const [location] = useLocation();
  const isAllowed = useCan(needs ?? 'admin:status');
  if (needs !== undefined && !isAllowed) return null;
  const section = `/${location.split('/')[1]}`.replace('/buckets', '/objects');
  return (
    <Link href={path} aria-current={section === path ? 'page' : undefined}>
      <Icon size={17} aria-hidden />
      {label}
    </Link>
  );
}

function Account() {
  const { name, version } = useSession();
  const { setColorScheme } = useMantineColorScheme();
  const other = useComputedColorScheme() === 'dark' ? 'light' : 'dark';
  const leaving = useChange(() => signOut(name));
  const button = (label: string) => ({
    'aria-label': label,
    title: label,
    variant: 'subtle',
    color: 'gray',
    c: 'dimmed',
  });
  return (
    <>
      <ErrorNotice error={leaving.error} />
      <Group gap={2} wrap="nowrap" pl="sm">
        <Box flex={1} miw={0}>
          <Text fw={500} truncate title={name}>
            {name}
          </Text>
          <Text size="xs" c="dimmed">
            Version {version}
          </Text>
        </Box>
        <ActionIcon {...button(`Use the ${other} theme`)} onClick={() => setColorScheme(other)}>
          {other === 'dark' ? <Moon size={16} /> : <Sun size={16} />}
        </ActionIcon>
        <ActionIcon {...button('Sign out')} onClick={() => leaving.start()}>
          <LogOut size={16} />
        </ActionIcon>
      </Group>
    </>
  );
}
