/** Registers the hooks, routes and RPCs of a node's HTTP port, and opens it. */
import { membersOf } from '../../raft/configuration.ts';
import { FORMAT_MAX } from '../../store/entry-format.ts';
import type { Transport } from '../../transport/transport.ts';
import { Api } from '../api/api.ts';
import { addOpenApi } from '../api/openapi.ts';
import { addSnapshotRoute } from '../http/snapshot-route.ts';
import {
  REPLICA_COUNT_BYTES_MAX,
  REPLICA_COUNT_RPC,
  respondWithReplicaCount,
} from '../routing/replica-count.ts';
import { encodeNamedClients, NAMED_CLIENTS_RPC } from '../routing/remote-clients.ts';
import { systemClock } from '../clock.ts';
import type { CommandTarget } from '../http/admission.ts';
import { addAudit } from '../http/audit.ts';
import { addCommandEndpoint } from '../http/command-endpoint.ts';
import { forwardedBytesMax, runForwarded } from '../routing/leader.ts';
import { isStreamRequest } from '../routing/reply-streams.ts';
import { DeadlineChecker } from '../routing/deadlines.ts';
import { WAITS_RPC, WITHDRAW_WAITS_RPC } from '../routing/wait-codec.ts';
import { LeaderWaits } from '../routing/leader-waits.ts';
import { addBootstrapRoute, type BootstrapNode } from '../cluster/bootstrap.ts';
import { respondToCountReport } from '../cluster/count-peers.ts';
import { COUNT_REPORT_RPC, ENCODED_REPORT_BYTES_MAX } from '../pubsub/count-report.ts';
import { addDeclarationsRoute } from '../http/declarations-route.ts';
import { addRoutes, waitingFor } from '../http/status-routes.ts';
import { trackClientWaits } from '../http/client-waits.ts';
import { limitConnections } from '../http/connections.ts';
import { paceRequests } from '../http/pipelining.ts';
import { LongResponses } from '../http/long-responses.ts';
import { countRequests } from '../http/memory.ts';
import { addHttpRules } from '../http/rules.ts';
import { addAbilitiesRoute } from '../cluster/abilities.ts';
import { addJoiningRoutes } from '../cluster/joining.ts';
import { addMembershipRoutes, type MembershipOptions } from '../cluster/membership.ts';
import { addDoctorRoute } from '../http/doctor-route.ts';
import { clientsMax, httpConnectionsMax } from '../open-files.ts';
import { rejectPublishedSecrets, rejectWebPages } from '../http/browser-guard.ts';
import { COMPARE_BYTES_MAX, COMPARE_RPC } from '../engine/replica-check.ts';
import { addShardRoutes } from '../http/shard-routes.ts';
import type { Shards } from '../shards/shards.ts';
import { transactionStatusOf } from '../shards/admin/transaction-status.ts';
import { namedClientsOf } from '../commands/client-list.ts';
import { addGate } from '../http/gate.ts';
import { deferDuringBursts, listen } from '../http/listen.ts';
import { addLoginsRoute } from '../http/logins-route.ts';
import { reportLimits } from '../http/limit-report.ts';
import { addUpstashRoutes } from '../upstash/routes.ts';
import { FORWARD_RPC, GROUP, type NodeParts } from './parts.ts';

export async function listenToHttp(
  parts: NodeParts,
  transport: Transport,
  incarnation: string,
): Promise<Api> {
  const { id, host, httpPort, maxRequestBytes, clusterSecret, peerName } = parts.config;
  const node = { id, peerName, incarnation, stage: () => bootstrapStage(parts) };
  const secretGuard = clusterSecret === null ? null : parts.guard;
  const waiting = (): string => waitingFor(parts.stage);
  const clients = clientsMax(parts.config.maxClients, parts.filesMax);
  const connectionsMax = httpConnectionsMax(clients, parts.filesMax);
  paceRequests(parts.http, parts.clientMemory, parts.limits);
  trackClientWaits(parts.http, parts.interruptions);
  limitConnections(parts.http, connectionsMax, parts.clientMemory, parts.limits);
  deferDuringBursts(parts.http, parts.bursts);
  const clientOf = countRequests(parts.http, parts.clientMemory, parts.limits);
  const longResponses = new LongResponses(clientOf, parts.clientMemory.max);
  addHttpRules(parts.http);
  parts.openResponses.track(parts.http);
  const tls = parts.tls;
  const target = (): CommandTarget | null => commandTarget(parts);
  rejectPublishedSecrets(parts.http);
  addGate(parts.http, { tls, users: parts.users, guard: secretGuard, nodeLogin: parts.nodeLogin, target });
  reportLimits(parts.http, parts.limits, { users: parts.users, tls });
  addAudit(parts.http, { users: parts.users, tls, hasSecret: clusterSecret !== null });
  if (clusterSecret === null) rejectWebPages(parts.http);
  addOpenApi(parts.http);
  servePeers(parts, transport);
  const forUsers = { users: parts.users, maxRequestBytes, tls, target, waiting };
  addCommandEndpoint(parts.http, forUsers, clientOf);
  const api = new Api(parts.http, forUsers, longResponses, parts.clientMemory, connectionsMax);
  addUpstashRoutes(parts.http, forUsers, () => api.services);
  addRoutes(
    parts.http,
    () => parts.stage,
    (driver) => ({
      ...parts.console.activity,
      ...(parts.shards && {
        transactions: transactionStatusOf(parts.shards.transactions, driver.slotWaits),
      }),
    }),
    () => (parts.foundAsLeaderAt = systemClock.monotonic()),
    () =>
      parts.openResponses.isStopping ||
      (parts.driver?.view.state() === 'removed' && parts.port?.hasSlowReaders === true),
  );
  parts.metrics.addRoute(parts.http);
  addSnapshotRoute(parts.http, {
    guard: secretGuard,
    users: parts.users,
    engine: () => parts.serving,
    backups: parts.backups,
    transactions: () => parts.shards?.transactions ?? null,
    waiting,
  });
  addAbilitiesRoute(parts.http, { logFormat: FORMAT_MAX, heapBytes: parts.heap.bytes });
  addBootstrapRoute(parts.http, GROUP, parts.guard, node);
  addJoiningRoutes(parts.http, parts.guard, () =>
    parts.stage.name === 'joining' ? parts.stage.joining : null,
  );
  const membership: MembershipOptions = {
    guard: parts.guard,
    driver: () => parts.serving,
    waiting: () => (parts.stage.name === 'joining' ? parts.stage.joining.rejection : waiting()),
    url: () => parts.ownUrl.get(),
    isTemporary: parts.config.temporary,
    withdrawWaits: (member, signal) => transport.ask(member, WITHDRAW_WAITS_RPC, new Uint8Array(0), signal),
  };
  addMembershipRoutes(parts.http, membership);
  if (clusterSecret !== null) {
    addDeclarationsRoute(parts.http, membership, parts.users, () => parts.router);
    addLoginsRoute(parts.http, membership, parts.users, () => [
      ...(parts.port?.loggedInClients() ?? []),
      ...(parts.sentinel?.loggedInClients() ?? []),
      ...parts.users.httpLogins.clients(),
    ]);
  }
  const shards = (): Shards | null => parts.serving && parts.shards;
  addShardRoutes(parts.http, {
    guard: parts.guard,
    transport,
    shards,
    waiting,
    isTemporary: parts.config.temporary,
    rpcBytesMax: 2 * forwardedBytesMax(maxRequestBytes),
  });
  addDoctorRoute(parts.http, membership, {
    config: parts.config,
    tls,
    backups: parts.backups,
    limits: parts.limits,
    users: parts.users,
  });
  parts.console.addRoutes(parts.http, {
    ...forUsers,
    turns: longResponses.turns,
    transport,
    membership,
    hasSecret: clusterSecret !== null,
    disk: parts.metrics.disk,
  });
  await listen(parts.http, tls, parts.bursts, { host, port: httpPort, connectionsMax });
  const bound = parts.http.server.address();
  if (typeof bound === 'object' && bound !== null) parts.httpAddress = { host, port: bound.port };
  return api;
}

/** Adds the streams and RPCs that the other members use. */
function servePeers(parts: NodeParts, transport: Transport): void {
  const { maxRequestBytes } = parts.config;
  transport.routes(parts.http);
  transport.serve(parts.http, COMPARE_RPC, COMPARE_BYTES_MAX, async (rpc) =>
    parts.memberDriver().replicaCheck.respond(rpc),
  );
  transport.serve(parts.http, COUNT_REPORT_RPC, ENCODED_REPORT_BYTES_MAX, async (rpc) =>
    respondToCountReport(parts.port?.subscriberCounts.remote, rpc),
  );
  transport.serve(parts.http, REPLICA_COUNT_RPC, REPLICA_COUNT_BYTES_MAX, async (rpc) =>
    respondWithReplicaCount(parts.memberDriver(), rpc),
  );
  transport.serve(parts.http, NAMED_CLIENTS_RPC, 1, async () =>
    encodeNamedClients(parts.port === null ? [] : namedClientsOf(parts.port)),
  );
  let waits: LeaderWaits | undefined;
  transport.serve(
    parts.http,
    WAITS_RPC,
    forwardedBytesMax(maxRequestBytes),
    async (rpc, isAbandoned) => {
      waits ??= new LeaderWaits({
        engine: parts.memberDriver(),
        users: parts.users,
        clock: systemClock,
        heartbeatMs: parts.config.heartbeatMs,
      });
      return waits.respond(rpc, isAbandoned);
    },
    () => true,
  );
  transport.serve(parts.http, WITHDRAW_WAITS_RPC, 1, async () => {
    await parts.followerWaits?.withdraw();
    return new Uint8Array(0);
  });
  const deadlines = new DeadlineChecker(systemClock, parts.interruptions);
  transport.serve(
    parts.http,
    FORWARD_RPC,
    forwardedBytesMax(maxRequestBytes),
    async (rpc, isAbandoned) =>
      deadlines.respond(parts.memberDriver(), rpc, (requests, withdrawable) =>
        runForwarded(parts.memberDriver(), requests, parts.users, {
          isAbandoned,
          withdrawable,
          streams: parts.replyStreams,
        }),
      ),
    isStreamRequest,
  );
}

function commandTarget(parts: NodeParts): CommandTarget | null {
  const [engine, router, lockWaits] = [parts.serving, parts.router, parts.port?.lockWaits];
  return engine === null || router === null
    ? null
    : { engine, router, shards: parts.shards, lockWaits, clientPort: parts.port, memory: parts.clientMemory };
}

function bootstrapStage(parts: NodeParts): ReturnType<BootstrapNode['stage']> {
  const stage = parts.stage;
  if (stage.name === 'founding') return { state: 'founding', bootstrap: stage.bootstrap };
  if (stage.name !== 'running') return null;
  const { clusterId, configuration } = stage.driver.view.cluster();
  // A node that has only just joined does not know the members yet.
  return membersOf(configuration).length === 0 ? null : { state: 'founded', clusterId, configuration };
}
