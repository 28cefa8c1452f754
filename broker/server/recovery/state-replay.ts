/**
 * The state against the log, at start: a `state.db` that was lost, or put back from an older copy, lets in what was shut out
 * since. Rows are written before their entries, so that what the log has and the rows have not is that.
 *
 * How many entries the state agrees with, and their root hash, is in the state itself, written at most a second after: an ordinary start reads what
 * came since, and a state that is older reads all that it has not seen. What is put right only takes away, but for which token
 * a label stands for and which versions of keys were activated; what else a state allows less than the log is left, and said.
 */

import type { AuditError, EntryDraft } from '../../audit/entry/entry.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { RestrictionWrites } from '../../state/restriction-writes.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { BearerRows } from '../../state/tables/bearer-rows.ts';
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
import { RotationRows } from '../../state/tables/rotation-rows.ts';
import { KnownTokenRows, TokenRows } from '../../state/tables/token-rows.ts';
import { BearerReplay } from './bearer-tokens.ts';
import { CertificateReplay } from './certificates.ts';
import type { Differences, Replayer } from './differences.ts';
import { FreezeReplay } from './freezes.ts';
import { DestructionReplay, EncryptionReplay, KeySettingsReplay, RotationReplay } from './keys.ts';
import { MinDecryptReplay } from './min-decrypt.ts';
import { PinReplay } from './pins.ts';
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

/** By which the state's own mark of the log is found. */
const PROGRESS = 'state';

/** The log, as far as the state is held against it. */
interface ReplayedLog {
  /** Undefined while entries can be written; otherwise why not. */
  readonly failure: AuditError | undefined;
  readonly reader: {
    /** Durable entries. */
    readonly size: number;
    /** Root hash, base64, of so many entries. */
    rootAt(size: number): Promise<string>;
    /** In their order, from this one on. */
    read(fromLeaf: number, onGap: (end: number) => void): AsyncIterable<{ readonly entry: Entry }>;
  };
}

interface ReplayOptions {
  readonly store: StateStore;
  readonly audit: ReplayedLog;
  /** Where what was found is said; others add to it what they find of theirs. */
  readonly differences: Differences;
  /** Labels of the tokens of lastmile.yaml, by name. */
  readonly labels: ReadonlyMap<string, string>;
  /** A cluster's shared tables are put right by its journal: this log has one broker's part of their history alone. */
  readonly isShared?: boolean;
}

/**
 * Puts the state right. To be called before anything is read from it, and before a token is logged into.
 *
 * @throws what reading the log throws; AuditError when the log is not one to go by: a broker that does not know what was shut
 *   out must let nothing in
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
    // An older log has nothing that the state has not seen.
    differences.isAheadOfLog = true;
    rows.putProgress(PROGRESS, target, root);
    return;
  }
  const seen = rows.progressRoot(PROGRESS);
  // Nobody knows where two histories part: the count alone would pass over what this one has shut out.
  const isOther = seen !== '' && seen !== (await reader.rootAt(progress));
  differences.isOfOtherHistory = isOther;
  const onGap = (end: number): void => {
    requireSeen(progress, end);
    differences.unreadBefore = end;
  };
  const replayers = isShared
    ? [...ownReplayersOf(store, labels), new UnsentFreezeReplay(store), new UnstoredRestrictionReplay(store)]
    : replayersOf(store, labels);
  for await (const { entry } of reader.read(isOther ? 0 : progress, onGap)) {
    if (entry.leaf >= target) break;
    for (const replayer of replayers) replayer.look(entry);
  }
  store.transaction(() => {
    for (const replayer of replayers) replayer.settle(differences);
    if (isOther) rows.rewindProgress(differences.unreadBefore);
    rows.putProgress(PROGRESS, target, root);
  });
}

/** @param labels as in `ReplayOptions` */
export function replayersOf(store: StateStore, labels: ReadonlyMap<string, string>): readonly Replayer[] {
  const keys = new KeyRows(store);
  return [
    new FreezeReplay(new FreezeRows(store)),
    new BearerReplay(new BearerRows(store)),
    new TokenReplay(new TokenRows(store)),
    ...ownReplayersOf(store, labels),
    // First: the last replica of a version is not taken off.
    new RestoredReplicaReplay(keys),
    new ReplicaReplay(keys),
    // By since when the state has them as they are: before that is put right.
    new DestructionReplay(keys, new DestructionRows(store)),
    new KeySettingsReplay(keys),
    new MinDecryptReplay(new MinDecryptRows(store)),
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

/** What the log says of what was found; undefined: nothing was. */
export function replayEntry(differences: Differences): EntryDraft | undefined {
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
  /** Durable entries of the log; undefined: one of them begins what is not done yet, and the mark stays before it. */
  readonly logSize: () => number | undefined;
  /** Root hash, base64, at what `logSize` has just said. */
  readonly logRoot: (size: number) => string;
  /** Writes what has to be durable together with the mark, and returns what is to be called then: see EncryptionCounter.mark. */
  readonly alongside: () => () => void;
}

/** Notes in the state how much of the log it agrees with, while the broker runs. */
export class StateMark {
  readonly #options: StateMarkOptions;
  readonly #rows: LogRows;
  #marked: number | undefined;

  constructor(options: StateMarkOptions) {
    this.#options = options;
    this.#rows = new LogRows(options.store);
  }

  /** @throws when the state cannot be written: the next start reads more of the log, and nothing is lost */
  async mark(): Promise<void> {
    const { store, writes, logSize, logRoot, alongside } = this.#options;
    // What the store may lack is not agreed on. Whoever forbids something asks for its write before its entry: in a turn in
    // which none is open, whatever the log has is in the state, and from here to the mark there is no other turn.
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
