/** Shows the sign-in form, or the pages if there is a session. */
import { useMutation, useQuery } from '@tanstack/react-query';
import { useEffect } from 'react';
import { sessionEnded } from '../api/request.ts';
import { SessionContext, sessionQuery, signIn } from '../api/session.ts';
import { Frame } from './frame.tsx';
import { SignInPage } from './sign-in.tsx';

export function App() {
  const { data: session, error, refetch } = useQuery(sessionQuery);
  const link = useSignInLink();
  useEffect(() => {
    const check = () => void refetch({ cancelRefetch: false });
    window.addEventListener(sessionEnded, check);
    return () => window.removeEventListener(sessionEnded, check);
  }, [refetch]);

  if (link.isPending || (session === undefined && error === null)) return null;
  if (!session?.isSignedIn)
    return <SignInPage hasSingleSignOn={session?.hasSingleSignOn ?? false} error={link.error ?? error} />;
  return (
    <SessionContext value={session}>
      <Frame />
    </SessionContext>
  );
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
