/**
 * Replays the audit log into the state at startup. A lost or rolled-back `state.db` would otherwise admit callers that
 * were blocked since. Rows are written before their entries, so an entry without its row shows that the state is stale.
 * The state stores a progress mark: the size and root hash of the log that it reflects, at most a second behind.
 * Startup replays the entries after that mark. Replay only restricts, except for label-to-token mappings and key
 * version activations. Where the state is stricter than the log, it is left unchanged and reported.
 */

import type { AuditError, EntryDraft } from '../../audit/entry/entry.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { RestrictionWrites } from '../../state/restriction-writes.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { BearerRows } from '../../state/tables/bearer-rows.ts';
import { BudgetRows } from '../../state/tables/budget-rows.ts';
import { CertificateRows } from '../../state/tables/certificate-rows.ts';
import { CrlRows } from '../../state/tables/crl-rows.ts';
import { DestructionRows } from '../../state/tables/destruction-rows.ts';
import { EncryptionRows } from '../../state/tables/encryption-rows.ts';
import { FreezeRows } from '../../state/tables/freeze-rows.ts';
import { KeyRows } from '../../state/tables/key-rows.ts';
import { LogRows, requireSeen } from '../../state/tables/log-rows.ts';
import { MinDecryptRows } from '../../state/tables/min-decrypt-rows.ts';
import { PinRows } from '../../state/tables/pin-rows.ts';
import { PlanRows } from '../../state/tables/plan-rows.ts';
import { PoolClaimRows } from '../../state/tables/pool-claim-rows.ts';
import { RotationRows } from '../../state/tables/rotation-rows.ts';
import { KnownTokenRows, TokenRows } from '../../state/tables/token-rows.ts';
import { BearerReplay } from './bearer-tokens.ts';
import { CertificateReplay } from './certificates.ts';
import { CountLinkReplay } from './count-links.ts';
import type { Replayer, StateDifferences } from './differences.ts';
import { FreezeReplay } from './freezes.ts';
import { DestructionReplay, EncryptionReplay, KeySettingsReplay, RotationReplay } from './keys.ts';
import { MinDecryptReplay } from './min-decrypt.ts';
import { PinReplay } from './pins.ts';
import { PoolClaimReplay } from './pool-claims.ts';
import { PlanReplay } from './rotation-plans.ts';
import {
  DeviceReplay,
  KnownTokenReplay,
  LoginReplay,
  ReplicaReplay,
  RestoredReplicaReplay,
  TokenReplay,
} from './tokens.ts';
import { UnsentFreezeReplay } from './unsent-freezes.ts';
import { UnstoredRestrictionReplay } from './unstored-restrictions.ts';

const PROGRESS = 'state';

interface ReplayedLog {
  /** Set if the log cannot be written. */
  readonly failure: AuditError | undefined;
  readonly reader: {
    /** The number of durable entries. */
    readonly size: number;
    /** Returns the base64 root hash of the first `size` entries. */
    rootAt(size: number): Promise<string>;
    read(fromLeaf: number, onGap: (end: number) => void): AsyncIterable<{ readonly entry: Entry }>;
  };
}

interface ReplayOptions {
  readonly store: StateStore;
  readonly audit: ReplayedLog;
  /** Collects the findings. Other modules add theirs too. */
  readonly differences: StateDifferences;
  /** The labels of the tokens in lastmile.yaml, keyed by token name. */
  readonly labels: ReadonlyMap<string, string>;
  /** In a cluster, shared tables are restored from the journal, because this log has only part of their history. */
  readonly isShared?: boolean;
}

/**
 * Call this before reading the state or logging in to a token.
 * @throws AuditError if the log is inconsistent, because a broker must not serve without its restrictions
 */
export async function replayState(options: ReplayOptions): Promise<void> {
  const { store, audit, differences, labels, isShared = false } = options;
  const { failure, reader } = audit;
  if (failure?.reason === 'AUDIT_INCONSISTENT') throw failure;
  const rows = new LogRows(store);
  const target = reader.size;
  const root = await reader.rootAt(target);
  const progress = rows.progress(PROGRESS);
  if (progress > target) {
    // A log that is older than the state has nothing to replay.
    differences.isAheadOfLog = true;
    rows.putProgress(PROGRESS, target, root);
    return;
  }
  const seen = rows.progressRoot(PROGRESS);
  // If the histories differ, the fork point is unknown. Replay from the start so that no restriction is missed.
  const isOther = seen !== '' && seen !== (await reader.rootAt(progress));
  differences.hasDivergedFromLog = isOther;
  const onGap = (end: number): void => {
    requireSeen(progress, end);
    differences.unreadBefore = end;
  };
  const replayers = isShared
    ? [...ownReplayersOf(store, labels), new UnsentFreezeReplay(store), new UnstoredRestrictionReplay(store)]
    : replayersOf(store, labels);
  for await (const { entry } of reader.read(isOther ? 0 : progress, onGap)) {
    if (entry.leaf >= target) break;
    if (entry.kind === 'log' && entry.operation === 'state.restore') differences.isAfterRestore = true;
    // A broker has run since that restore, which therefore does not explain this state.
    else if (entry.kind !== 'log' || entry.operation === 'state.replay') differences.isAfterRestore = false;
    for (const replayer of replayers) replayer.replayEntry(entry);
  }
  store.transaction(() => {
    for (const replayer of replayers) replayer.settle(differences);
    if (isOther) rows.rewindProgress(differences.unreadBefore);
    rows.putProgress(PROGRESS, target, root);
  });
}

export function replayersOf(store: StateStore, labels: ReadonlyMap<string, string>): readonly Replayer[] {
  const keys = new KeyRows(store);
  return [
    new FreezeReplay(new FreezeRows(store)),
    new BearerReplay(new BearerRows(store)),
    new TokenReplay(new TokenRows(store)),
    ...ownReplayersOf(store, labels),
    // Restore bound replicas before removals, because a version's last replica is never removed.
    new RestoredReplicaReplay(keys),
    new ReplicaReplay(keys),
    // Must precede `KeySettingsReplay`, which overwrites the `stateSince` that this reads.
    new DestructionReplay(keys, new DestructionRows(store)),
    new KeySettingsReplay(keys),
    new MinDecryptReplay(new MinDecryptRows(store)),
    new CountLinkReplay(new BudgetRows(store)),
    new PoolClaimReplay(new PoolClaimRows(store)),
    new RotationReplay(new RotationRows(store)),
    new PlanReplay(new PlanRows(store)),
    new EncryptionReplay(keys, new EncryptionRows(store)),
    new CertificateReplay(new CertificateRows(store), new CrlRows(store)),
  ];
}

function ownReplayersOf(store: StateStore, labels: ReadonlyMap<string, string>): readonly Replayer[] {
  const known = new KnownTokenRows(store);
  return [
    new LoginReplay(new TokenRows(store)),
    new PinReplay(new PinRows(store)),
    new KnownTokenReplay(known, labels),
    new DeviceReplay(known),
  ];
}

export function replayEntry(differences: StateDifferences): EntryDraft | undefined {
  if (differences.isEmpty) return undefined;
  return {
    kind: 'log',
    subject: 'lastmile',
    operation: 'state.replay',
    decision: 'allow',
    performed: 'yes',
    detail: differences.detail(),
  };
}

interface StateMarkOptions {
  readonly store: StateStore;
  readonly writes: RestrictionWrites;
  /** Returns the number of durable entries, or undefined during a change, so that the mark stays before it. */
  readonly logSize: () => number | undefined;
  /** Returns the base64 root hash at the size that `logSize` just returned. */
  readonly logRoot: (size: number) => string;
  /** Writes data that must commit with the mark, and returns a post-commit callback. See `EncryptionCounter.mark`. */
  readonly alongside: () => () => void;
}

/** Records in the state how much of the audit log it reflects, while the broker runs. */
export class StateProgressMark {
  readonly #options: StateMarkOptions;
  readonly #rows: LogRows;
  #marked: number | undefined;

  constructor(options: StateMarkOptions) {
    this.#options = options;
    this.#rows = new LogRows(options.store);
  }

  /** @throws if the state cannot be written. Nothing is lost: the next startup replays more of the log. */
  async mark(): Promise<void> {
    const { store, writes, logSize, logRoot, alongside } = this.#options;
    // Never mark past a restriction that is not stored yet. Restrictions queue their write before their entry, so the
    // state covers the whole log whenever no write is pending. Do not await between this loop and the mark.
    while (!writes.isSettled) await writes.settle();
    const size = logSize();
    if (size === undefined || size === this.#marked) return;
    const written = store.transaction(() => {
      this.#rows.putProgress(PROGRESS, size, logRoot(size));
      return alongside();
    });
    written();
    this.#marked = size;
  }
}
