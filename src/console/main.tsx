/**
 * The console: a web page that every node serves at `/`. This file handles sign-in; `shell.tsx` lists the
 * pages, and each folder except `base` and `parts` holds some of them.
 *
 * Text from the store is only ever rendered as a text node. `bytes.ts` first truncates it and escapes
 * invisible characters.
 */
import { render, type VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { ApiError, hasCredentials, login, signIn, signOut, view } from './base/api.ts';
import { useLoad } from './base/use-load.ts';
import { formValuesOf, Dialogs } from './parts/dialog.tsx';
import { Pending, Problem } from './parts/widgets.tsx';
import { Brand, Shell } from './shell.tsx';

const RETRY_MS = 2000;

const needsLogin = (error: unknown): boolean => error instanceof ApiError && error.code === 'NOAUTH';

function App(): VNode {
  const session = useLoad(() => view('session'), []);
  const { data, error, reload } = session;
  const [switching, setSwitching] = useState(false);
  /** Whether the node has stopped accepting the credentials of this tab. */
  const [isExpired, setExpired] = useState(false);
  useEffect(() => login.addEventListener('change', reload), []);
  useEffect(() => setSwitching(false), [data]);
  useEffect(() => {
    if (error !== undefined && !needsLogin(error)) setTimeout(reload, RETRY_MS);
    else if (error !== undefined && hasCredentials()) {
      setExpired(true);
      signOut();
    }
  }, [error]);
  const isOpen = data !== undefined && error === undefined;
  const leave = (): void => {
    setSwitching(false);
    setExpired(false);
  };
  if (isOpen && !switching && !isExpired)
    return (
      <Dialogs key={data.user}>
        <Shell session={data} switchUser={() => setSwitching(true)} />
      </Dialogs>
    );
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
      {isOpen || needsLogin(error) ? <SignIn signedIn={() => setExpired(false)} /> : <Pending of={session} />}
      {isOpen && <button onClick={leave}>Cancel</button>}
    </main>
  );
}

function SignIn({ signedIn }: { signedIn: () => void }): VNode {
  const [error, setError] = useState<Error>();
  const submit = (event: Event): void => {
    const values = formValuesOf(event);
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

render(<App />, document.getElementById('app') as HTMLElement);
