/** Takes each checkpoint to the witnesses of one policy, keeps what a quorum cosigns, and stops a log that they contradict. */

import type { SignedCheckpoint } from '../publish/publisher.ts';
import type { Sequencer } from '../sequencer.ts';
import { encodeBase64, equalHashes } from '../tlog/hash.ts';
import { formatNote, parseNote } from '../tlog/note.ts';
import type { Cosignature } from '../tlog/witness/cosignature.ts';
import type { Witness } from '../tlog/witness/policy.ts';
import { isQuorum } from '../tlog/witness/quorum.ts';
import { type Clock, sleep } from '../write/clock.ts';
import type { Storage } from '../write/storage.ts';
import type { WitnessPolicyFile } from './policy-file.ts';
import { type AddCheckpoint, type Outcome, WitnessClient } from './witness-client.ts';
import type { Objection, WitnessRecord } from './witness-record.ts';
import { WitnessedFile } from './witnessed-file.ts';

/** Between two rounds, however many checkpoints workloads ask for. */
const PAUSE_MS = 200;
const RETRY_MS = 5_000;
/** An idle log is cosigned again: that dates it, and finds a copy of this broker that has gone on elsewhere. */
const REFRESH_MS = 60_000;
/** Of whoever wants a receipt: less than the deadline of a call. */
const PATIENCE_MS = 3_000;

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
  /** Its last submission. */
  turn: Promise<void>;
  outcome?: Outcome;
  cosigned?: { readonly treeSize: number; readonly cosignedAt: string };
  objection: Objection | undefined;
}

interface Round {
  readonly checkpoint: SignedCheckpoint;
  readonly lines: Map<Witness, Cosignature['line']>;
  readonly quorum: PromiseWithResolvers<void>;
  hasQuorum: boolean;
}

/** WitnessStatus of admin.proto. */
export interface WitnessStatus {
  readonly name: string;
  readonly treeSize: number;
  readonly cosignedAt: string;
  readonly problem: string;
}

/**
 * A round shows one checkpoint to all witnesses, and ends with its quorum or with the last answer: a slow witness holds up
 * nobody who can do without it. No use of a key waits for a round.
 */
export class WitnessRounds {
  readonly #options: WitnessRoundsOptions;
  readonly #file: WitnessedFile;
  readonly #members: readonly Member[];
  #round: Round | undefined;
  #running: Promise<void> | undefined;
  #queued: Promise<void> | undefined;
  /** Resolves when the next round may begin. */
  #ready: Promise<void>;
  #callOff: (() => void) | undefined;
  #lacksQuorum = false;
  #isClosed = false;

  constructor(options: WitnessRoundsOptions) {
    const { policy, log, record, storage, send, onWarning } = options;
    this.#options = options;
    this.#file = new WitnessedFile(storage, onWarning);
    this.#members = policy.witnesses.map((witness) => {
      const publicKey = encodeBase64(witness.key.publicKey);
      const objection = record.objections.find((one) => one.publicKey === publicKey);
      return {
        client: new WitnessClient(witness, log.reader, send),
        publicKey,
        turn: Promise.resolve(),
        objection,
      };
    });
    this.#ready = this.#file.load(policy, log.reader);
  }

  get witnessed(): SignedCheckpoint | undefined {
    return this.#file.checkpoint;
  }

  /** The last round ended without one. */
  get lacksQuorum(): boolean {
    return this.#lacksQuorum;
  }

  /** The witnesses cannot tell whether the log is whole before it has signed all its entries. */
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

  /** Resolves at the end of a round that begins after this call. Callers share it. Never rejects. */
  submit(): Promise<void> {
    if (this.#queued !== undefined) return this.#queued;
    this.#queued = this.#ready.then(() => {
      [this.#running, this.#queued] = [this.#queued, undefined];
      return this.#run();
    });
    this.#ready = this.#queued.then(() => sleep(this.#options.clock, PAUSE_MS));
    return this.#queued;
  }

  /** A witnessed checkpoint of at least `size` entries, which are signed already. Nobody waits for a quorum that is known to be away. */
  async covering(size: number): Promise<SignedCheckpoint | undefined> {
    const known = await this.#usable(size);
    if (known !== undefined || this.#lacksQuorum || this.#isClosed) return known;
    const late = Promise.withResolvers<void>();
    const callOff = this.#options.clock.after(PATIENCE_MS, late.resolve);
    await Promise.race([this.#running, late.promise]);
    if ((await this.#usable(size)) === undefined) await Promise.race([this.submit(), late.promise]);
    callOff();
    return await this.#usable(size);
  }

  /** Answers that are still to come are dropped: the next broker may have the log by then. */
  close(): Promise<void> {
    this.#isClosed = true;
    this.#callOff?.();
    return this.#file.written;
  }

  /** Not one from before a rotation: receipts carry the key list that retires its key. */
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
    if (checkpoint === undefined || this.#isOver) return;
    this.#callOff?.();
    const round: Round = { checkpoint, lines: new Map(), quorum: Promise.withResolvers(), hasQuorum: false };
    this.#round = round;
    for (const member of this.#members) member.turn = member.turn.then(() => this.#ask(member, round));
    await Promise.race([round.quorum.promise, Promise.all(this.#members.map(({ turn }) => turn))]);
    if (this.#isOver) return;
    this.#lacksQuorum = !round.hasQuorum;
    const isWell = this.#members.every((member) => member.outcome !== undefined && problemOf(member) === '');
    this.#callOff = clock.after(isWell ? REFRESH_MS : RETRY_MS, () => void this.submit());
    await this.#judge(round);
  }

  get #isOver(): boolean {
    return this.#isClosed || this.#options.log.failure?.reason === 'AUDIT_INCONSISTENT';
  }

  async #ask(member: Member, round: Round): Promise<void> {
    // A slow witness skips to the newest checkpoint.
    if (round !== this.#round || this.#isOver) return;
    const { client, publicKey } = member;
    const outcome = await client.submit(round.checkpoint);
    if (this.#isOver) return;
    if (outcome.kind !== 'cosigned' && outcome.kind !== member.outcome?.kind)
      this.#options.onWarning(`the witness ${client.witness.name} does not cosign`, outcome.why);
    member.outcome = outcome;
    if (outcome.kind === 'objected')
      member.objection ??= { publicKey, why: outcome.why, isOutvoted: round.hasQuorum };
    if (outcome.kind !== 'cosigned') return;
    const { note, treeSize } = round.checkpoint;
    member.objection = undefined;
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

  /** An objection is not signed. If it stopped the log against a quorum, k of n would depend on each of the n. */
  async #judge({ hasQuorum }: Round): Promise<void> {
    const { log, record, policy, onWarning } = this.#options;
    if (hasQuorum)
      for (const member of this.#members) member.objection &&= { ...member.objection, isOutvoted: true };
    const witnesses = policy.witnesses.map(({ name }) => name);
    const objections = this.#members.flatMap(({ objection }) => objection ?? []);
    await record
      .put({ policy: policy.sha256, witnesses, objections })
      .catch((error: unknown) => onWarning('what the witnesses say is not on record', error));
    const against = this.#members.find(({ objection }) => objection?.isOutvoted === false);
    if (against !== undefined) log.halt(`the witness ${against.client.witness.name} ${problemOf(against)}`);
  }
}

function problemOf({ objection, outcome, client }: Member): string {
  if (objection !== undefined) return `says that the log was rolled back or forked: ${objection.why}`;
  if (outcome !== undefined && outcome.kind !== 'cosigned') return `does not cosign: ${outcome.why}`;
  return client.lacksNextKey
    ? "does not know the log's next key, and will refuse the log after the hand-over"
    : '';
}
