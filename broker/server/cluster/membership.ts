/** Joins the cluster in lastmile.yaml and applies reloads of `cluster`. Standalone brokers never load this module. */

import type { KeyObject } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { Repairs } from '../../api/control/repair-service.ts';
import type { ChangeApprovals } from '../../approvals/governed-change.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { lastmile } from '../../base/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { statePath } from '../../common/state-files/names.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { Arrival } from '../../state/cluster/cluster.ts';
import type { Journal } from '../../state/cluster/journal.ts';
import { Member } from '../../state/cluster/member/member.ts';
import { publicKeyOf } from '../../state/cluster/member/roster.ts';
import { PostgresJournal } from '../../state/cluster/postgres/postgres-journal.ts';
import { StateError, type StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { ApprovalRows } from '../../state/tables/approval-rows.ts';
import { type ListedMember, MemberRows, presentMembers } from '../../state/tables/member-rows.ts';
import type { ClusterConfig } from '../config/cluster.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { ReloadableComponent } from '../config/reloadable.ts';
import { PolicyHistory } from '../policy/history.ts';
import { publicKeyText, readMemberKey } from './member-key.ts';
import { MemberLog } from './member-log.ts';
import { reviewMembershipChange } from './membership-approval.ts';
import { announceMemberList, MembershipChanges } from './membership-changes.ts';
import { repairsOf } from './repairs.ts';
import { reviewGapAcceptance } from './shared-gaps.ts';

/** Opens a connection to the shared database. It must reconnect whenever `settings` returns another object. */
export type ConnectJournal = (settings: () => ClusterConfig['database']) => Journal;

const connectPostgres: ConnectJournal = (settings) => new PostgresJournal(settings);

const SWITCH_OVER_ENTRY: EntryDraft = {
  kind: 'log',
  subject: 'lastmile',
  operation: 'cluster.switch-over',
  decision: 'allow',
};

interface MembershipOptions {
  readonly config: Pick<LastmileConfig, 'state' | 'audit'>;
  readonly cluster: ClusterConfig;
  readonly store: StateStore;
  readonly audit: Sequencer;
  /** The highest cluster state version that this broker has used, according to its audit log. */
  readonly seenVersion: number;
  readonly connectJournal?: ConnectJournal | undefined;
  readonly onArrival?: (arrival: Arrival) => Promise<void>;
  readonly log: Log;
}

export interface Membership extends ReloadableComponent {
  readonly member: Member;
  /** Empty while `cluster.members` applies. */
  readonly recordedMembers: () => readonly ListedMember[];
  readonly changes: (approvals: Pick<ChangeApprovals, 'take'>) => MembershipChanges;
  readonly repairs: (
    policyText: () => Promise<Uint8Array | undefined>,
    onRecordsLost?: () => void,
  ) => Repairs;
}

type Keys = Pick<ClusterConfig, 'key' | 'members'>;

function keyMismatchErrors({ members }: Keys, origin: string, privateKey: KeyObject): readonly string[] {
  const own = publicKeyText(privateKey);
  return members.some((one) => one.origin === origin && one.publicKey !== own)
    ? [`cluster.members lists a different key for ${origin} than this broker's, whose public_key is ${own}`]
    : [];
}

/** @throws StateError if `cluster.key` does not match this broker's entry in `cluster.members` */
export async function requireOwnKey(cluster: Keys, origin: string): Promise<KeyObject> {
  const privateKey = await readMemberKey(cluster.key);
  const [rejectionReason] = keyMismatchErrors(cluster, origin, privateKey);
  if (rejectionReason !== undefined) throw new StateError(rejectionReason);
  return privateKey;
}

/** A restart cannot help a removed broker, so its own exit code tells the service manager to give up. */
function withRemovalStatus(error: unknown, store: StateStore, origin: string): unknown {
  if (!(error instanceof StateError)) return error;
  const own = new MemberRows(store).all().find((row) => row.origin === origin);
  return own?.removal === undefined ? error : new CliError(EXIT.removed, error.message, { cause: error });
}

export async function openMembership(options: MembershipOptions): Promise<Membership> {
  const { config, cluster, store, seenVersion, connectJournal = connectPostgres, log } = options;
  const { origin } = config.audit;
  const privateKey = await requireOwnKey(cluster, origin);
  const keysOf = ({ members }: ClusterConfig) =>
    new Map(members.map((one) => [one.origin, publicKeyOf(one.publicKey)]));
  let { database, acceptsLoss, members: list } = cluster;
  let members = keysOf(cluster);
  const ownText = (hash: string) => PolicyHistory.read(statePath(config.state, 'policies'), hash);
  const member = await Member.open({
    store,
    journal: connectJournal(() => database),
    name: cluster.name,
    origin,
    privateKey,
    members: () => members,
    addedAt: cluster.addedAt,
    reviewMembershipChange: (change, id) => reviewMembershipChange(store, change, id, ownText),
    reviewGapAcceptance: (acceptance) => reviewGapAcceptance(store, acceptance, ownText),
    acceptsLoss: () => acceptsLoss,
    scratchFile: statePath(config.state, 'clusterSnapshot'),
    seenVersion,
    ownLog: new MemberLog(options.audit, config.state),
    onArrival: options.onArrival,
    onSwitchOver: async () => void (await options.audit.append(SWITCH_OVER_ENTRY)),
    log,
  }).catch((error: unknown) => {
    throw withRemovalStatus(error, store, origin);
  });
  options.audit.reader.history.doubtWhile(() => member.isUncompared);
  const listed = () => list;
  announceMemberList(member, listed);
  return {
    member,
    recordedMembers: () => presentMembers(new MemberRows(store).all()),
    changes: (approvals) =>
      new MembershipChanges({
        member,
        store,
        listed,
        ownText,
        approvals,
        votes: portOf(ApprovalRows, store),
      }),
    repairs: (policyText, onRecordsLost) => repairsOf({ cluster: member, store, policyText, onRecordsLost }),
    // Adding or removing `cluster` requires a restart.
    objections: async ({ cluster: next = cluster }) => [
      ...keyMismatchErrors(next, origin, privateKey),
      // Removing an awaited broker would end the wait as if it had confirmed that no records are lost.
      ...(member.hasRecordedMembers ? [] : member.awaited())
        .filter((awaited) => !next.members.some((one) => one.origin === awaited))
        .map(
          (awaited) =>
            `${awaited} is still awaited, so it must stay in cluster.members until it responds or you run ${lastmile`cluster go-on --without ${awaited} --reason '…'`}`,
        ),
    ],
    prepare: async ({ cluster: next = cluster }) => {
      const keys = keysOf(next);
      const isChanged = !isDeepStrictEqual(next.database, database);
      const problem = isChanged
        ? await member.checkReplacement(connectJournal(() => next.database))
        : undefined;
      if (problem !== undefined) throw new Error(`cluster.database: ${problem}`);
      return {
        commit: () => {
          members = keys;
          list = next.members;
          acceptsLoss = next.acceptsLoss;
          // Assign only on a change, because a new object causes a reconnect.
          if (isChanged) database = next.database;
        },
      };
    },
  };
}
