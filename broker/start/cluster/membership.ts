/** A broker's place in its cluster, by `cluster` of lastmile.yaml as it is in force. Loaded only where there is one. */

import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { Member } from '../../cluster/member.ts';
import type { ClusterConfig } from '../../config/cluster.ts';
import type { LastmileConfig } from '../../config/config.ts';
import type { ConfigPart } from '../../config/config-part.ts';
import { StateError, type StateStore } from '../../state/database.ts';
import { PostgresJournal } from '../../state/postgres/postgres-journal.ts';
import type { Log } from '../../telemetry/log.ts';
import { publicKeyOf, publicKeyText, readMemberKey } from './member-key.ts';

interface MembershipOptions {
  readonly config: Pick<LastmileConfig, 'state' | 'audit'>;
  readonly cluster: ClusterConfig;
  readonly store: StateStore;
  /** The highest version that this broker's log says it has gone by. */
  readonly seenVersion: number;
  readonly log: Log;
}

export interface Membership extends ConfigPart {
  readonly member: Member;
}

/** @throws StateError */
export async function openMembership(options: MembershipOptions): Promise<Membership> {
  const { config, cluster, store, seenVersion, log } = options;
  const { origin } = config.audit;
  const privateKey = await readMemberKey(cluster.key);
  const ownKey = publicKeyText(privateKey);
  const objections = ({ members }: ClusterConfig): readonly string[] =>
    members.some((one) => one.origin === origin && one.publicKey !== ownKey)
      ? [`cluster.members has another key for ${origin} than this broker's, whose public_key is ${ownKey}`]
      : [];
  for (const objection of objections(cluster)) throw new StateError(objection);

  const keysOf = ({ members }: ClusterConfig) =>
    new Map(members.map((one) => [one.origin, publicKeyOf(one.publicKey)]));
  let { database, acceptsLoss } = cluster;
  let members = keysOf(cluster);
  const member = await Member.open({
    store,
    journal: new PostgresJournal(() => database),
    name: cluster.name,
    origin,
    privateKey,
    members: () => members,
    acceptsLoss: () => acceptsLoss,
    scratchFile: join(config.state, 'cluster-snapshot.db'),
    seenVersion,
    log,
  });
  return {
    member,
    objections: async (next) => (next.cluster === undefined ? [] : objections(next.cluster)),
    // To come and go, `cluster` needs a restart.
    prepare: async ({ cluster: next = cluster }) => {
      const keys = keysOf(next);
      return {
        commit: () => {
          members = keys;
          acceptsLoss = next.acceptsLoss;
          // Another object is another connection.
          if (!isDeepStrictEqual(next.database, database)) database = next.database;
        },
      };
    },
  };
}
