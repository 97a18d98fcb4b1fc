/** The layout around the pages. The URL fragment selects the page. */
import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { nodeNameOf } from '../server/reports/node-name.ts';
import type { OfferedCommand, Session } from '../server/console/views.ts';
import { ClientsPage } from './activity/clients.tsx';
import { SlowLog } from './activity/slow-log.tsx';
import { Timeline } from './activity/timeline.tsx';
import { HotKeysPage, TrafficPage } from './activity/traffic.tsx';
import { hasCredentials, selected, signOut } from './base/api.ts';
import { shown } from './base/bytes.ts';
import { duration, localTime } from './base/format.ts';
import { may } from './base/permissions.ts';
import { linkTo, navigate, type Params, useRoute } from './base/route.ts';
import { Live, oldestLoadTime } from './base/use-load.ts';
import { OverviewPage } from './cluster/overview.tsx';
import { ShardsPage } from './cluster/shards.tsx';
import { CommandLine } from './command/command-line.tsx';
import { KeyBrowser } from './keys/browser.tsx';
import { LargestKeys } from './keys/largest.tsx';
import { MemoryPage } from './keys/memory.tsx';
import { LocksPage } from './locks/locks.tsx';
import { useNow } from './parts/widgets.tsx';

/**
 * The pages of the console. `icon` is an SVG path in a 16 × 16 view box. `live`: the page refreshes itself.
 * `keys`: it shows the selected database. `allShards`: it is not limited to the shard of the serving node.
 * `needs`: the page is listed only if the user may run these commands.
 */
const PAGES: readonly [PageRow, ...PageRow[]] = [
  {
    name: 'overview',
    title: 'Overview',
    Page: OverviewPage,
    needs: ['info'],
    live: true,
    icon: 'M1 8h3l2-5 4 10 2-5h3',
  },
  {
    name: 'shards',
    title: 'Shards',
    Page: ShardsPage,
    needs: ['info'],
    live: true,
    allShards: true,
    icon: 'M2 2h5v5H2zm7 0h5v5H9zM2 9h5v5H2zm7 0h5v5H9z',
  },
  {
    name: 'timeline',
    title: 'Timeline',
    Page: Timeline,
    needs: ['acl|log'],
    live: true,
    icon: 'M2 3h1m3 0h8M2 8h1m3 0h8M2 13h1m3 0h8',
  },
  {
    name: 'keys',
    title: 'Keys',
    Page: KeyBrowser,
    needs: ['type'],
    live: true,
    keys: true,
    allShards: true,
    icon: 'M7 8a3 3 0 1 0 0 .1h8v3m-3-3v2',
  },
  {
    name: 'memory',
    title: 'Memory',
    Page: MemoryPage,
    needs: ['scan', 'get'],
    keys: true,
    allShards: true,
    icon: 'M14 8a6 6 0 1 0 0 .1M8 2v6h6',
  },
  {
    name: 'largest',
    title: 'Largest keys',
    Page: LargestKeys,
    needs: ['scan', 'memory|usage'],
    keys: true,
    icon: 'M3 14V2m5 12V7m5 7v-3',
  },
  {
    name: 'hotkeys',
    title: 'Hot keys',
    Page: HotKeysPage,
    needs: ['hotkeys|get'],
    live: true,
    allShards: true,
    icon: 'M9 1 3 9h5l-1 6 6-8H8z',
  },
  {
    name: 'locks',
    title: 'Locks and leases',
    Page: LocksPage,
    needs: ['kvorum.locks'],
    live: true,
    keys: true,
    allShards: true,
    icon: 'M3 7h10v7H3zm2 0V5a3 3 0 0 1 6 0v2',
  },
  {
    name: 'traffic',
    title: 'Traffic',
    Page: TrafficPage,
    needs: ['client|list', 'info'],
    live: true,
    allShards: true,
    icon: 'M2 5h12l-3-3m3 9H2l3 3',
  },
  {
    name: 'clients',
    title: 'Clients',
    Page: ClientsPage,
    needs: ['client|list'],
    live: true,
    icon: 'M2 3h12v8H2zm3 11h6M8 11v3',
  },
  {
    name: 'slowlog',
    title: 'Slow log',
    Page: SlowLog,
    needs: ['slowlog|get'],
    live: true,
    icon: 'M14 8a6 6 0 1 0 0 .1M8 5v3l2 2',
  },
  {
    name: 'command',
    title: 'Command line',
    Page: CommandLine,
    needs: [],
    keys: true,
    allShards: true,
    icon: 'm2 4 4 4-4 4m6 1h6',
  },
];

interface PageRow extends Partial<Record<'live' | 'keys' | 'allShards', true>> {
  readonly name: string;
  readonly title: string;
  readonly Page: (props: { session: Session; params: Params }) => VNode;
  readonly needs: readonly OfferedCommand[];
  readonly icon: string;
}

const THEME = 'kvorum.theme';
const { dataset } = document.documentElement;
dataset['theme'] = localStorage.getItem(THEME) ?? 'System';

function setTheme(theme: string): void {
  dataset['theme'] = theme;
  localStorage.setItem(THEME, theme);
}

export function Brand(): VNode {
  return (
    <span class="brand">
      <img src="console/icon.svg" alt="" width="28" height="28" />
      kvorum
    </span>
  );
}

/** Says how old the figures of a page are that does not refresh itself. */
function Age(): VNode | null {
  const [now, loadedAt] = [useNow(), oldestLoadTime()];
  if (loadedAt === Infinity) return null;
  const seconds = Math.max(1, Math.round((now - loadedAt) / 1000));
  return (
    <p class="muted">
      Loaded at {localTime(loadedAt)}, {duration(1000 * seconds)} ago
    </p>
  );
}

export function Shell({ session, switchUser }: { session: Session; switchUser: () => void }): VNode {
  const { name, params } = useRoute();
  const [live, setLive] = useState(true);
  const heading = useRef<HTMLHeadingElement>(null);
  const { shard } = session;
  const { database } = selected;
  const pages = PAGES.filter((each) => each.name !== 'shards' || shard !== null);
  const node = nodeNameOf(session.node) + (shard === null ? '' : ` of ${shard}`);
  const listed = pages.filter(({ needs }) => may(session, ...needs));
  // A link may lead to any page, which then names the missing permission.
  const page = pages.find((each) => each.name === name) ?? listed[0] ?? PAGES[0];
  const shownPage = useRef(page);
  useLayoutEffect(() => {
    if (shownPage.current !== page) heading.current?.focus();
    shownPage.current = page;
    // On a phone, the navigation is one row that scrolls.
    document.querySelector('nav [aria-current=page]')?.scrollIntoView({ block: 'nearest', inline: 'center' });
    document.title = `${page.title} · ${node} · kvorum`;
  }, [page, node]);
  return (
    <div class="shell">
      <header>
        <button class="skip" onClick={() => heading.current?.focus()}>
          Skip to content
        </button>
        <Brand />
        <nav aria-label="Pages">
          {listed.map((each) => (
            <a key={each.name} href={linkTo(each.name)} aria-current={each === page && 'page'}>
              <svg viewBox="0 0 16 16" aria-hidden="true">
                <path d={each.icon} />
              </svg>
              {each.title}
            </a>
          ))}
        </nav>
      </header>
      <main class="stack">
        <div class="row title">
          <h1 class="grow" ref={heading} tabIndex={-1}>
            {page.title}
            {shard !== null && !page.allShards && ` of shard ${shard}`}
          </h1>
          {page.live && !live && <Age />}
          {page.live && (
            <label class="inline">
              <input type="checkbox" checked={live} onChange={() => setLive(!live)} />
              Live
            </label>
          )}
          {page.keys && session.databases > 1 && (
            <label class="inline">
              Database
              <select
                onChange={({ currentTarget }) =>
                  navigate(linkTo(page.name, { ...params, key: undefined, db: currentTarget.value }))
                }
              >
                {Array.from({ length: session.databases }, (_, number) => (
                  <option selected={number === database}>{number}</option>
                ))}
              </select>
            </label>
          )}
        </div>
        <Live.Provider value={live && page.live === true}>
          <page.Page key={database} session={session} params={params} />
        </Live.Provider>
      </main>
      <footer>
        <a href="docs">HTTP API</a>
        <label class="inline">
          Theme
          <select onChange={({ currentTarget }) => setTheme(currentTarget.value)}>
            {['System', 'Light', 'Dark'].map((theme) => (
              <option selected={theme === dataset['theme']}>{theme}</option>
            ))}
          </select>
        </label>
        <p class="muted">
          <strong>{shown(session.user, 40)}</strong> on {node}
        </p>
        {hasCredentials() ? (
          <button onClick={signOut}>Sign out</button>
        ) : (
          <button onClick={switchUser}>Change user</button>
        )}
      </footer>
    </div>
  );
}
