/** Shows the sign-in form, or the pages if there is a session. */
import { useMutation, useQuery } from '@tanstack/react-query';
import { useEffect, useState } from 'react';
import type { Session, SessionEnd, SignedOut } from '../../src/contracts/admin/console-contract.ts';
import { sessionEnded } from '../api/request.ts';
import { SessionContext, sessionQuery, signIn } from '../api/session.ts';
import { Frame } from './frame.tsx';
import { SignInPage } from './sign-in.tsx';

export function App() {
  const { data: session, error, refetch } = useQuery(sessionQuery);
  const link = useSignInLink();
  const ended = useSessionEnd(session);
  useEffect(() => {
    const check = () => void refetch({ cancelRefetch: false });
    window.addEventListener(sessionEnded, check);
    return () => window.removeEventListener(sessionEnded, check);
  }, [refetch]);

  if (link.isPending || (session === undefined && error === null)) return null;
  if (!session?.isSignedIn)
    return <SignInPage hasSingleSignOn={session?.hasSingleSignOn ?? false} ended={ended} error={link.error ?? error} />;
  return (
    <SessionContext value={session}>
      <Frame />
    </SessionContext>
  );
}

/** The browser counts the life of the cookie from its arrival, and its clock may differ from the server's. */
const clockSlackMs = 5 * 60_000;

/** Says why the session has ended. The server cannot if the cookie is gone, because it has expired or was deleted. */
function useSessionEnd(session: Session | SignedOut | undefined): SessionEnd | undefined {
  const [expiresAtMs, setExpiry] = useState<number>();
  if (session?.isSignedIn && session.expiresAtMs !== expiresAtMs) setExpiry(session.expiresAtMs);
  if (session?.isSignedIn !== false) return undefined;
  if (session.ended !== undefined || expiresAtMs === undefined) return session.ended;
  return Date.now() > expiresAtMs - clockSlackMs ? 'expired' : 'signed_out';
}

/** Signs in with the token of a link, and removes the token from the address bar and the history. */
function useSignInLink() {
  const { mutate, isPending, error } = useMutation({ mutationFn: signIn });
  useEffect(() => {
    const redeem = () => {
      const link = new URLSearchParams(location.hash.slice(1)).get('link');
      if (link === null) return;
      history.replaceState(null, '', location.pathname + location.search);
      mutate({ link });
    };
    redeem();
    window.addEventListener('hashchange', redeem);
    return () => window.removeEventListener('hashchange', redeem);
  }, [mutate]);
  return { isPending, error };
}
