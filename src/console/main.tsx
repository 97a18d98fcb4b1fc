/**
 * The console: a web page that every node serves at `/`. This file handles sign-in; `shell.tsx` lists the
 * pages, and each folder except `base` and `parts` holds some of them.
 *
 * Text from the store is only ever rendered as a text node. `bytes.ts` first truncates it and escapes
 * invisible characters.
 */
import { render, type VNode } from 'preact';
import { useEffect, useLayoutEffect, useState } from 'preact/hooks';
import { hasCredentials, login, signIn, signOut, view } from './base/api.ts';
import { hasCode } from './base/errors.ts';
import { useLoad } from './base/use-load.ts';
import { copyRealText } from './parts/clipboard.ts';
import { Dialogs, valuesOf } from './parts/dialog.tsx';
import { Pending, Problem } from './parts/widgets.tsx';
import { Brand, Shell } from './shell.tsx';

const needsLogin = (error: unknown): boolean => hasCode(error, 'NOAUTH');

function App(): VNode {
  /** Each sign-in and sign-out starts afresh, so that no data outlasts it while the node is slow. */
  const [logins, setLogins] = useState(0);
  const [user, setUser] = useState<string | null>(null);
  const [isExpired, setExpired] = useState(false);
  useEffect(() => login.addEventListener('change', () => setLogins((before) => before + 1)), []);
  return (
    <Dialogs user={user}>
      <Visit key={logins} isExpired={isExpired} setExpired={setExpired} setUser={setUser} />
    </Dialogs>
  );
}

function Visit({
  isExpired,
  setExpired,
  setUser,
}: {
  /** Whether the node has stopped accepting the credentials of this tab. */
  isExpired: boolean;
  setExpired: (isExpired: boolean) => void;
  /** Called with the user whose pages are shown. */
  setUser: (user: string | null) => void;
}): VNode {
  // Permissions and shards change while a tab is open.
  const session = useLoad(() => view('session'), [], 'live');
  const { data, error, reload } = session;
  const [switching, setSwitching] = useState(false);
  useEffect(() => {
    login.addEventListener('rejected', reload);
    return () => login.removeEventListener('rejected', reload);
  }, []);
  useEffect(() => {
    if (!needsLogin(error) || !hasCredentials()) return;
    setExpired(true);
    signOut();
  }, [error]);
  const admitted = switching || isExpired ? undefined : data;
  useLayoutEffect(() => setUser(admitted?.user ?? null), [admitted?.user]);
  if (admitted !== undefined)
    return <Shell key={admitted.user} session={admitted} switchUser={() => setSwitching(true)} />;
  const leave = (): void => {
    setSwitching(false);
    setExpired(false);
  };
  return (
    <main class="card stack entrance">
      <h1>
        <Brand />
      </h1>
      {isExpired && (
        <p class="notice warning" role="status">
          You were signed out, because your password was changed, or your user was disabled or deleted.
        </p>
      )}
      {data || needsLogin(error) ? <SignIn signedIn={() => setExpired(false)} /> : <Pending of={session} />}
      {data && <button onClick={leave}>Cancel</button>}
    </main>
  );
}

function SignIn({ signedIn }: { signedIn: () => void }): VNode {
  const [error, setError] = useState<Error>();
  const submit = (event: Event): void => {
    event.preventDefault();
    const values = valuesOf(event.currentTarget as HTMLFormElement);
    signIn(values('user'), values('password')).then(signedIn, (failure: Error) =>
      setError(needsLogin(failure) ? new Error('Wrong user or password, or the user is disabled.') : failure),
    );
  };
  return (
    <form class="stack" onSubmit={submit}>
      <p class="muted">Sign in as you would with a Redis client.</p>
      <label>
        User
        <input name="user" defaultValue="default" autocomplete="username" autocapitalize="off" />
      </label>
      <label>
        Password
        <input name="password" type="password" autocomplete="current-password" autofocus />
      </label>
      <Problem error={error} />
      <button class="primary">Sign in</button>
    </form>
  );
}

document.addEventListener('copy', copyRealText);
render(<App />, document.getElementById('app') as HTMLElement);
