/** Connects to the brokers in a client profile's `controls` and to their peers, so that one read covers the cluster. */

import { messageOf } from '../../../base/unknown.ts';
import { type Broker, type ClusterClient, clusterClient } from '../../../evidence/query/cluster-client.ts';
import type { Connection } from '../../runner/connections.ts';
import {
  asOperator,
  type ConnectionFlags,
  listedBrokers,
  openControlClient,
  withConnection,
  withControlClient,
} from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { type Attempt, askMembers, identify, type Members } from '../../shared/members.ts';

export interface Cluster {
  /** The brokers that responded, at least one. Without `controls` there is one, and its `origin` is empty. */
  readonly brokers: readonly Broker[];
  /** One message for each broker that did not respond. */
  readonly missing: readonly string[];
  readonly client: ClusterClient;
}

/** For a command that asks every member, but searches no history. */
export const CLUSTER: Connection<ConnectionFlags, Cluster> = {
  addOptions: withConnection,
  open: (context, flags, use) => withCluster(context, flags, use),
};

/** @throws the first broker's error if none responds */
export function withCluster<T>(
  context: CliContext,
  flags: ConnectionFlags,
  use: (cluster: Cluster) => Promise<T>,
  moreAddresses: readonly string[] = [],
): Promise<T> {
  const addresses = [...new Set([...listedBrokers(context, flags), ...moreAddresses])];
  if (addresses.length === 0) {
    return withControlClient(context, flags, (client) =>
      use({ brokers: [{ origin: '', client }], missing: [], client }),
    );
  }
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
      brokers.push({ origin, address, client: value.client });
    }
    if (brokers.length === 0) throw (members.attempts[0] as PromiseRejectedResult).reason;
    return await use({ brokers, missing, client: clusterClient(brokers, missing) });
  });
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
