/** Submits checkpoints to witnesses, stores those that a quorum cosigns, and halts a log that they reject. */

import { SerialWork } from '../../base/serial-work.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import type { SignedCheckpoint } from '../publish/publisher.ts';
import type { Sequencer } from '../sequencer.ts';
import { equalHashes } from '../tlog/hash.ts';
import { formatNote, parseNote } from '../tlog/note.ts';
import type { Cosignature } from '../tlog/witness/cosignature.ts';
import type { Witness } from '../tlog/witness/policy.ts';
import { isQuorum } from '../tlog/witness/quorum.ts';
import { type Clock, sleep } from '../write/clock.ts';
import type { Storage } from '../write/storage.ts';
import type { WitnessPolicyFile } from './policy-file.ts';
import { missingQuorumAlarm, type WitnessAlarmId, witnessAlarm } from './witness-alarms.ts';
import { type AddCheckpoint, type Outcome, WitnessClient } from './witness-client.ts';
import type { WitnessRecord, WitnessRejection } from './witness-record.ts';
import { WitnessedFile } from './witnessed-file.ts';

/** Minimum delay between rounds, however many checkpoints workloads request. */
const PAUSE_MS = 200;
const RETRY_MS = 5_000;
/** Cosigning an idle log again refreshes its timestamp and detects a clone of this broker running elsewhere. */
const REFRESH_MS = 60_000;
/** How long a receipt request waits for a quorum. Shorter than an RPC deadline. */
const QUORUM_WAIT_MS = 3_000;

interface WitnessRoundsOptions {
  readonly policy: WitnessPolicyFile;
  readonly log: Pick<Sequencer, 'reader' | 'halt' | 'failure'>;
  readonly record: WitnessRecord;
  readonly storage: Storage;
  readonly send: AddCheckpoint;
  readonly clock: Clock;
  readonly onWarning: (message: string, error: unknown) => void;
}

interface Member {
  readonly client: WitnessClient;
  readonly publicKey: string;
  readonly submissions: SerialWork;
  outcome?: Outcome;
  cosigned?: { readonly treeSize: number; readonly cosignedAt: string };
  rejection: WitnessRejection | undefined;
}

interface Round {
  readonly checkpoint: SignedCheckpoint;
  readonly lines: Map<Witness, Cosignature['line']>;
  readonly quorum: PromiseWithResolvers<void>;
  hasQuorum: boolean;
}

/** Mirrors `WitnessStatus` in admin.proto. */
export interface WitnessStatus {
  readonly name: string;
  readonly treeSize: number;
  readonly cosignedAt: string;
  readonly problem: string;
}

/** A round sends one checkpoint to all witnesses and ends at the quorum or last response. Key use never waits. */
export class WitnessRounds {
  readonly #options: WitnessRoundsOptions;
  readonly #file: WitnessedFile;
  readonly #members: readonly Member[];
  #round: Round | undefined;
  #running: Promise<void> | undefined;
  #queued: Promise<void> | undefined;
  /** Loads the stored checkpoint, then alternates between a round and a pause. */
  readonly #rounds = new SerialWork();
  #cancelTimer: (() => void) | undefined;
  #lacksQuorum = false;
  #isClosed = false;

  constructor(options: WitnessRoundsOptions) {
    const { policy, log, record, storage, send, onWarning } = options;
    this.#options = options;
    this.#file = new WitnessedFile(storage, onWarning);
    this.#members = policy.witnesses.map((witness) => {
      const publicKey = witness.key.publicKey.toBase64();
      const rejection = record.objections.find((one) => one.publicKey === publicKey);
      return {
        client: new WitnessClient(witness, log.reader, send),
        publicKey,
        submissions: new SerialWork(),
        rejection,
      };
    });
    void this.#rounds.inTurn('', () => this.#file.load(policy, log.reader));
  }

  get witnessed(): SignedCheckpoint | undefined {
    return this.#file.checkpoint;
  }

  get lacksQuorum(): boolean {
    return this.#lacksQuorum;
  }

  /** True if the log must sign all its entries before the witnesses can tell whether any are missing. */
  get needsNewerCheckpoint(): boolean {
    return this.#round === undefined || this.#members.some(({ outcome }) => outcome?.kind === 'ahead');
  }

  status(): readonly WitnessStatus[] {
    return this.#members.map((member) => ({
      name: member.client.witness.name,
      treeSize: 0,
      cosignedAt: '',
      ...member.cosigned,
      problem: problemOf(member),
    }));
  }

  alarms(): Alarm[] {
    const found = this.#members.filter((member) => problemOf(member) !== '').map(alarmOf);
    const size = this.witnessed?.treeSize ?? 0;
    if (size === 0 || this.#lacksQuorum) found.push(missingQuorumAlarm(size));
    return found;
  }

  /** Resolves at the end of a round that starts after this call. Concurrent callers share the round. Never rejects. */
  submit(): Promise<void> {
    if (this.#queued !== undefined) return this.#queued;
    this.#queued = this.#rounds.enqueue(() => {
      this.#running = this.#queued;
      this.#queued = undefined;
      return this.#run();
    });
    void this.#rounds.enqueue(() => sleep(this.#options.clock, PAUSE_MS));
    return this.#queued;
  }

  /** `size` entries must already be signed. Does not wait if the last round had no quorum. */
  async covering(size: number): Promise<SignedCheckpoint | undefined> {
    const known = await this.#usable(size);
    if (known !== undefined || this.#lacksQuorum || this.#isClosed) return known;
    const late = Promise.withResolvers<void>();
    const cancelTimer = this.#options.clock.after(QUORUM_WAIT_MS, late.resolve);
    await Promise.race([this.#running, late.promise]);
    if ((await this.#usable(size)) === undefined) await Promise.race([this.submit(), late.promise]);
    cancelTimer();
    return await this.#usable(size);
  }

  /** Discards outstanding responses, because another broker process may own the log by the time they arrive. */
  close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelTimer?.();
    return this.#file.written;
  }

  /** Excludes a checkpoint from before a key rotation, because receipts carry the key list that retires its key. */
  async #usable(size: number): Promise<SignedCheckpoint | undefined> {
    const { witnessed } = this;
    const newest = await this.#options.log.reader.getCheckpoint();
    if (witnessed === undefined || newest === undefined || witnessed.treeSize < size) return undefined;
    const { signatures } = parseNote(witnessed.note);
    const hasEveryKey = parseNote(newest.note).signatures.every(({ noteKeyId }) =>
      signatures.some((line) => equalHashes(line.noteKeyId, noteKeyId)),
    );
    return hasEveryKey ? witnessed : undefined;
  }

  async #run(): Promise<void> {
    const { log, clock } = this.#options;
    const checkpoint = await log.reader.getCheckpoint();
    if (checkpoint === undefined || this.#isStopped) return;
    this.#cancelTimer?.();
    const round: Round = { checkpoint, lines: new Map(), quorum: Promise.withResolvers(), hasQuorum: false };
    this.#round = round;
    const submissions = this.#members.map((member) =>
      member.submissions.enqueue(() => this.#submitTo(member, round)),
    );
    await Promise.race([round.quorum.promise, Promise.all(submissions)]);
    if (this.#isStopped) return;
    this.#lacksQuorum = !round.hasQuorum;
    const isWell = this.#members.every((member) => member.outcome !== undefined && problemOf(member) === '');
    this.#cancelTimer = clock.after(isWell ? REFRESH_MS : RETRY_MS, () => void this.submit());
    await this.#handleRejections(round);
  }

  get #isStopped(): boolean {
    return this.#isClosed || this.#options.log.failure?.reason === 'AUDIT_INCONSISTENT';
  }

  async #submitTo(member: Member, round: Round): Promise<void> {
    // A slow witness skips to the newest checkpoint.
    if (round !== this.#round || this.#isStopped) return;
    const { client, publicKey } = member;
    const outcome = await client.submit(round.checkpoint);
    if (this.#isStopped) return;
    if (outcome.kind !== 'cosigned' && outcome.kind !== member.outcome?.kind)
      this.#options.onWarning(`the witness ${client.witness.name} does not cosign`, outcome.why);
    member.outcome = outcome;
    if (outcome.kind === 'objected')
      member.rejection ??= { publicKey, why: outcome.why, isOutvoted: round.hasQuorum };
    if (outcome.kind !== 'cosigned') return;
    const { note, treeSize } = round.checkpoint;
    member.rejection = undefined;
    member.cosigned = { treeSize, cosignedAt: outcome.time };
    round.lines.set(client.witness, outcome.line);
    round.hasQuorum = isQuorum(this.#options.policy.quorum, (witness) => round.lines.has(witness));
    if (!round.hasQuorum) return;
    const { text, signatures } = parseNote(note);
    await this.#file.keep({
      note: formatNote({ text, signatures: [...signatures, ...round.lines.values()] }),
      treeSize,
    });
    round.quorum.resolve();
  }

  /**
   * Halts the log on a rejection, unless a quorum cosigned. Rejections are unsigned, and halting despite a quorum would
   * let any one of n witnesses veto a k-of-n policy.
   */
  async #handleRejections({ hasQuorum }: Round): Promise<void> {
    const { log, record, policy, onWarning } = this.#options;
    if (hasQuorum)
      for (const member of this.#members) member.rejection &&= { ...member.rejection, isOutvoted: true };
    const witnesses = policy.witnesses.map(({ name }) => name);
    const objections = this.#members.flatMap(({ rejection }) => rejection ?? []);
    await record
      .put({ policy: policy.sha256, witnesses, objections })
      .catch((error: unknown) => onWarning("the witnesses' responses could not be audited", error));
    const against = this.#members.find(({ rejection }) => rejection?.isOutvoted === false);
    if (against !== undefined) log.halt(`the witness ${against.client.witness.name} ${problemOf(against)}`);
  }
}

function alarmOf(member: Member): Alarm {
  const { rejection, outcome, client } = member;
  const of = (id: WitnessAlarmId) => witnessAlarm(id, client.witness.name, problemOf(member));
  if (rejection !== undefined) return of('witness-conflict');
  if (outcome !== undefined && outcome.kind !== 'cosigned') return of('witness-failing');
  return of('witness-lacks-next-key');
}

function problemOf({ rejection, outcome, client }: Member): string {
  if (rejection !== undefined) return `says that the log was rolled back or forked: ${rejection.why}`;
  if (outcome !== undefined && outcome.kind !== 'cosigned') return `does not cosign: ${outcome.why}`;
  return client.lacksNextKey
    ? "does not know the log's next key, and will reject the log after the handover"
    : '';
}
