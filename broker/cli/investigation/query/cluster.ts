/** Connects to the brokers in a client profile's `controls` and to their peers, so that one read covers the cluster. */

import { type Gap, unreadGaps } from '../../../audit/history/verdict.ts';
import { mergedLog, type NamedLog } from '../../../audit/query/multi-log.ts';
import type { LogQueries } from '../../../audit/query/queries.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { messageOf } from '../../../common/unknown.ts';
import {
  asOperator,
  type ConnectionFlags,
  listedBrokers,
  openControlClient,
  withControlClient,
} from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { type Attempt, askMembers, identify, type Members } from '../../shared/members.ts';
import { withArchives } from './archived-log.ts';
import { brokerQueries } from './broker-queries.ts';
import { type Broker, type ClusterClient, clusterClient } from './cluster-client.ts';
import { gapsOfPeers } from './completeness.ts';

export interface Cluster {
  /** The brokers that responded, at least one. Without `controls` there is one, and its `origin` is empty. */
  readonly brokers: readonly Broker[];
  /** One message for each broker that did not respond. */
  readonly missing: readonly string[];
  readonly log: LogQueries;
  readonly client: ClusterClient;
}

/** @throws the first broker's error if none responds */
export function withCluster<T>(
  context: CliContext,
  flags: ConnectionFlags,
  use: (cluster: Cluster) => Promise<T>,
  moreAddresses: readonly string[] = [],
): Promise<T> {
  const addresses = [...new Set([...listedBrokers(context, flags), ...moreAddresses])];
  if (addresses.length === 0)
    return withControlClient(context, flags, (client) => {
      const log = brokerQueries(client, context.onProgress);
      return use({ brokers: [{ origin: '', log, client }], missing: [], log, client });
    });
  return asOperator(async () => {
    await using clients = new AsyncDisposableStack();
    const connect = async (control: string) => {
      const client = clients.use(await openControlClient(context, { ...flags, control }));
      return { client, ...(await identify(client)) };
    };
    const members = await askMembers(context, addresses, connect, moreAddresses);
    const missing = missingMessages(members);
    const brokers: Broker[] = [];
    for (const attempt of members.attempts) {
      if (attempt.status === 'rejected') continue;
      const { address, value } = attempt;
      const origin = value.origin || address;
      // Two addresses can lead to one broker.
      if (brokers.some((one) => one.origin === origin)) continue;
      const { client } = value;
      const log = withNamedErrors({ origin, log: brokerQueries(client, context.onProgress) });
      brokers.push({ origin, address, log, client, ...(brokers.length === 0 && { unread: missing }) });
    }
    if (brokers.length === 0) throw (members.attempts[0] as PromiseRejectedResult).reason;
    return await use({ brokers, missing, log: mergedLog(brokers), client: clusterClient(brokers, missing) });
  });
}

/** Like `withCluster`, but each log includes its configured archive. */
export function withArchivedCluster<T>(
  context: CliContext,
  flags: ConnectionFlags,
  use: (cluster: Cluster) => Promise<T>,
): Promise<T> {
  return withCluster(context, flags, (cluster) =>
    withArchives(context, cluster.brokers, flags, (brokers) => {
      const [first] = brokers;
      return use({ ...cluster, brokers, log: first?.origin === '' ? first.log : mergedLog(brokers) });
    }),
  );
}

/** Returns the brokers that a command lacks, if its own responses do not name them. `--control` asks about one broker only. */
export async function gapsOfCluster({ brokers, missing }: Cluster, flags: ConnectionFlags): Promise<Gap[]> {
  if (flags.control !== undefined) return [];
  const { origin, client } = brokers[0]!;
  if (origin !== '') return unreadGaps(missing);
  return gapsOfPeers(await identify(client));
}

/** Returns a message for each absent member, and for each failed address that belongs to none of them. */
function missingMessages({ attempts, absent }: Members<unknown>): string[] {
  const failures = new Map<string | undefined, string>();
  for (const attempt of attempts) {
    if (attempt.status === 'rejected') failures.set(attempt.address, failureText(attempt));
  }
  const [onlyFailure] = failures.values();
  if (absent.length === 1 && failures.size === 1) return [`${absent[0]?.origin} is missing: ${onlyFailure}`];
  const unlisted = "it responded at no address in the client profile's `controls`";
  const ofMembers = absent.map(
    ({ origin, address }) => `${origin} is missing: ${failures.get(address) ?? unlisted}`,
  );
  for (const { address } of absent) failures.delete(address);
  return [...failures.values(), ...ofMembers];
}

function failureText({ address, isListed, reason }: Attempt<unknown> & PromiseRejectedResult): string {
  const message = messageOf(reason);
  const text = message.includes(address) ? message : `the broker at ${address} was not read: ${message}`;
  if (isListed) return text;
  return `${text}; if you reach it at another address, add that to the client profile's \`controls\``;
}

/** Names a broker that fails partway through a read. */
function withNamedErrors({ origin, log }: NamedLog): LogQueries {
  const fail = (cause: unknown): never => {
    if (!(cause instanceof LastmileError)) throw cause;
    const message = `${origin} was not read: ${cause.message}`;
    if (['POLICY_DENIED', 'REQUEST_INVALID'].includes(cause.reason)) throw Object.assign(cause, { message });
    throw new CliError(EXIT.incomplete, message, { cause });
  };
  return {
    page: (...query) => log.page(...query).catch(fail),
    count: (...query) => log.count(...query).catch(fail),
  };
}
