/** Monitors one log from checkpoint to checkpoint and raises alarms when it misbehaves. */

import { parseTreeHead, type TreeHead, verifyCheckpoint } from '../checkpoint.ts';
import { Findings } from '../findings.ts';
import { equalHashes, TlogError } from '../hash.ts';
import { FIRST_COMMITMENT_WITHIN_MS } from '../heads/commitment.ts';
import { hasSignatureLineFor, TrustedKeys } from '../key-list.ts';
import { parseNote, type VerifierKey } from '../note.ts';
import { consistencyProof, treeRoot, verifyConsistency } from '../proof.ts';
import { MissingError, type PublishedLog, requireTile } from '../published.ts';
import { nodesFromTiles, tileWidth } from '../tile.ts';
import type { WitnessPolicy } from '../witness/policy.ts';
import { checkWitnesses, describeQuorumResult } from '../witness/quorum.ts';
import { type Alarm, AlarmError, isPersistentAlarm, withAlarm } from './alarms.ts';
import { RecomputedLog, type RecomputedState } from './recomputed-log.ts';

export interface MonitorOptions {
  readonly origin: string;
  /** The pinned keys, from which the monitor follows the log's key lists. */
  readonly keys: readonly VerifierKey[];
  readonly witnessPolicy?: WitnessPolicy | undefined;
  readonly listed?:
    | { readonly from?: string | undefined; readonly until?: string | undefined; readonly expires: string }
    | undefined;
  /** How long a checkpoint may lack cosignatures, and how long an entry may lack a checkpoint. */
  readonly graceMs: number;
  /** Defaults to the `log.heads` interval that the log announced. */
  readonly maxSilenceMs?: number | undefined;
  /** Returns Unix milliseconds. */
  readonly now: () => number;
}

/** JSON-serializable state from which a later run resumes. */
export interface MonitorState {
  readonly recomputed: RecomputedState;
  readonly checkpoint: string;
  readonly grownAt: number;
  readonly witnessedSize: number;
  /** Only the persistent alarms. */
  readonly alarms: readonly Alarm[];
}

export interface MonitorSummary {
  readonly entries: number;
  /** Entries that were pruned before the monitor could read them. */
  readonly unread: number;
  readonly subjects: number;
  readonly commitments: number;
  /** Number of entries that a quorum of witnesses has cosigned. */
  readonly witnessed: number;
}

type Tree = Pick<TreeHead, 'treeSize' | 'rootHash'>;

// The maximum `audit.heads_interval`. A broker cannot justify a longer silence by announcing a longer interval.
const MAX_HEADS_INTERVAL_MS = 86_400_000;

/** The monitor advances only to a signed tree that it has recomputed from the previous one. */
export class LogMonitor {
  readonly #options: MonitorOptions;
  #recomputed: RecomputedLog;
  /** The signed checkpoint for `#recomputed`. Empty before the first one. */
  #checkpoint: string;
  #grownAt: number;
  #witnessedSize: number;
  /** The oldest checkpoint that still awaits cosignatures. */
  #awaited: { readonly size: number; readonly seenAt: number } | undefined;
  #alarms: readonly Alarm[];

  constructor(options: MonitorOptions, state?: MonitorState) {
    this.#options = options;
    this.#recomputed = state === undefined ? new RecomputedLog() : RecomputedLog.from(state.recomputed);
    this.#checkpoint = state?.checkpoint ?? '';
    this.#grownAt = state?.grownAt ?? options.now();
    this.#witnessedSize = state?.witnessedSize ?? 0;
    this.#alarms = state?.alarms ?? [];
  }

  /** Oldest first. */
  get alarms(): readonly Alarm[] {
    return this.#alarms;
  }

  /** True if a checkpoint still awaits its quorum, which only a check after the grace period can resolve. */
  get awaitsWitnesses(): boolean {
    return this.#awaited !== undefined;
  }

  /** True if no checkpoint shows a running broker: there is none, or the latest ends with a shutdown. */
  get awaitsStart(): boolean {
    return this.#checkpoint === '' || this.#recomputed.facts.isClosed;
  }

  get summary(): MonitorSummary {
    const { edge, chains, facts } = this.#recomputed;
    return {
      entries: edge.size,
      unread: facts.unread,
      subjects: chains.subjects,
      commitments: chains.commitments.count,
      witnessed: this.#witnessedSize,
    };
  }

  get state(): MonitorState {
    return {
      recomputed: this.#recomputed.state,
      checkpoint: this.#checkpoint,
      grownAt: this.#grownAt,
      witnessedSize: this.#witnessedSize,
      alarms: this.#alarms.filter(isPersistentAlarm),
    };
  }

  /** Reads new entries and updates `alarms`. Propagates errors from `log`; report those with `unreachable`. */
  async check(log: PublishedLog): Promise<void> {
    const { witnessPolicy, now } = this.#options;
    const askedAt = now();
    // Read this first, so that it is never newer than the checkpoint.
    const witnessed = witnessPolicy && (await textOf(log, 'witnessed'));
    const found = [await alarmOf(this.#follow(log))];
    // Keep the existing alarm, because a tree that failed verification cannot check the witnessed tree.
    if (found[0] !== undefined) found.push(this.#alarms.find(({ kind }) => kind === 'unwitnessed'));
    else if (witnessPolicy?.quorum !== undefined)
      found.push(
        await alarmOf(this.#requireWitnesses(log, witnessed ?? this.#checkpoint, witnessPolicy, askedAt)),
      );
    this.#alarms = this.#alarms.filter(isPersistentAlarm);
    this.#raise(...found, this.#silence(askedAt), this.#unlisted(askedAt));
  }

  /** Records a check that could not read the log. Existing alarms stay, because their causes may persist. */
  unreachable(why: string): void {
    const now = this.#options.now();
    const kind = this.#isInService(now) ? 'silent' : 'missing';
    this.#raise({ kind, message: `the log cannot be read: ${why}` }, this.#unlisted(now));
  }

  #raise(...alarms: (Alarm | undefined)[]): void {
    for (const alarm of alarms) if (alarm !== undefined) this.#alarms = withAlarm(this.#alarms, alarm);
  }

  async #follow(log: PublishedLog): Promise<void> {
    const note = await textOf(log, 'checkpoint');
    if (note === undefined) throw new MissingError('there is no signed checkpoint');
    const head = this.#headOf(note);
    const known = this.#recomputed;
    const { size } = known.edge;
    const trusted = new TrustedKeys(this.#options.keys, known.facts.keyLists);
    // An unknown key may be introduced by a key list among the new entries, so its signature is verified later.
    if (head.treeSize <= size || hasSignatureLineFor(note, trusted.current)) {
      verifyCheckpoint(note, trusted.keysFor(note));
      await this.#requireSameHistory(log, head, note);
      if (head.treeSize === size) return;
    }
    const findings = new Findings();
    const next = await known.extendedTo(head.treeSize, log, findings);
    if (!equalHashes(next.edge.root(), head.rootHash))
      throw new TlogError(`entries ${size} to ${head.treeSize - 1} do not match the signed checkpoint`);
    for (const text of next.facts.keyLists.slice(known.facts.keyLists.length)) {
      const list = trusted.follow(text);
      if (list !== undefined && !(await beginsWith(log, head, list)))
        throw new TlogError('a key list was signed over another tree');
    }
    verifyCheckpoint(note, trusted.keysFor(note));
    this.#recomputed = next;
    this.#checkpoint = note;
    this.#grownAt = this.#options.now();
    this.#raiseEntryAlarms(known, findings);
  }

  /** Within a kind, the more serious alarm comes last so that it is kept. */
  #raiseEntryAlarms(known: RecomputedLog, findings: Findings): void {
    const { facts, times } = this.#recomputed;
    const raise = (kind: Alarm['kind'], message: string): void =>
      this.#raise({ kind, message, checkpoints: [this.#checkpoint] });
    const { size } = known.edge;
    const unread = facts.unread - known.facts.unread;
    if (size > 0 && unread > 0)
      raise(
        'omission',
        `${unread} entries after the first ${size} were pruned before this monitor had read them`,
      );
    if (findings.has('problem')) {
      const { leafIndex, message } = findings.shown[0]!;
      raise('omission', `first at entry ${leafIndex}: ${message}`);
    }
    // The message omits the time, so a wrong clock raises only one alarm.
    if (times.isAhead(this.#grownAt)) raise('misdated', "entries are dated ahead of this monitor's clock");
    if (times.backwardJumps !== undefined) raise('misdated', times.backwardJumps);
  }

  /** Distinguishes a fork from damaged files. A tree that passes is still verified against the entries. */
  async #requireSameHistory(log: PublishedLog, { treeSize, rootHash }: Tree, note: string): Promise<void> {
    const { edge } = this.#recomputed;
    const checkpoints = [this.#checkpoint, note];
    if (treeSize < edge.size)
      throw new AlarmError({
        kind: 'roll-back',
        message: `the checkpoint covers ${treeSize} entries, but an earlier one covered ${edge.size}`,
        checkpoints,
      });
    if (await beginsWith(log, { treeSize, rootHash }, { treeSize: edge.size, rootHash: edge.root() })) return;
    throw new AlarmError({
      kind: 'fork',
      message: `the log's key has signed two different histories of the first ${edge.size} entries`,
      checkpoints,
    });
  }

  async #requireWitnesses(
    log: PublishedLog,
    note: string,
    policy: WitnessPolicy,
    askedAt: number,
  ): Promise<void> {
    const { edge } = this.#recomputed;
    const head = this.#headOf(note);
    const witnessing = checkWitnesses(note, policy);
    this.#witnessedSize = 0;
    if (witnessing.isWitnessed && head.treeSize <= edge.size) {
      if (!(await beginsWith(log, { treeSize: edge.size, rootHash: edge.root() }, head)))
        throw new AlarmError({
          kind: 'fork',
          message: `the witnesses have cosigned a different history of the first ${head.treeSize} entries`,
          checkpoints: [this.#checkpoint, note],
        });
      this.#witnessedSize = head.treeSize;
    }
    if (this.#witnessedSize >= (this.#awaited?.size ?? 0))
      this.#awaited = this.#witnessedSize < edge.size ? { size: edge.size, seenAt: askedAt } : undefined;
    if (this.#awaited === undefined || askedAt - this.#awaited.seenAt < this.#options.graceMs) return;
    const why = witnessing.isWitnessed
      ? `the latest checkpoint with a quorum covers ${head.treeSize}`
      : describeQuorumResult(witnessing);
    throw new AlarmError({
      kind: 'unwitnessed',
      message: `the checkpoint over ${this.#awaited.size} entries has no quorum of witnesses: ${why}`,
    });
  }

  #silence(askedAt: number): Alarm | undefined {
    if (!this.#isInService(askedAt)) return undefined;
    const { maxSilenceMs, graceMs } = this.#options;
    const { newestTime, openedAt, isClosed } = this.#recomputed.facts;
    const { leaf = -1, intervalMs } = this.#recomputed.chains.commitments.newest ?? {};
    const promisedMs = (leaf > openedAt ? intervalMs : undefined) ?? FIRST_COMMITMENT_WITHIN_MS;
    const allowedMs = maxSilenceMs ?? (isClosed ? 0 : Math.min(promisedMs, MAX_HEADS_INTERVAL_MS));
    // A future-dated entry must not extend the deadline.
    const heardAt = Math.min(this.#grownAt, Date.parse(newestTime) || this.#grownAt);
    // Allow the grace period twice: once for the next checkpoint and once for clock skew.
    if (askedAt - heardAt <= allowedMs + 2 * graceMs) return undefined;
    const since = new Date(heardAt).toISOString();
    return {
      kind: 'silent',
      message: isClosed ? `the broker stopped at ${since}` : `no new signed entry since ${since}`,
    };
  }

  #isInService(at: number): boolean {
    const { from = '', until } = this.#options.listed ?? {};
    const time = new Date(at).toISOString();
    return from <= time && (until === undefined || time < until);
  }

  /** Detects key use outside the log's listed service period, for which bundles would omit this log. */
  #unlisted(at: number): Alarm | undefined {
    if (this.#options.listed === undefined) return undefined;
    const { firstUse, lastUse } = this.#recomputed.facts;
    const { from = '', until, expires } = this.#options.listed;
    const outside = [firstUse, lastUse].find(
      (time) => time !== undefined && (time < from || (until !== undefined && time >= until)),
    );
    if (outside !== undefined)
      return {
        kind: 'unlisted',
        message: `a key use was requested at ${outside}, when the list of origins says that this broker was not in service`,
      };
    return at > Date.parse(expires)
      ? { kind: 'unlisted', message: `the list of origins expired at ${expires}` }
      : undefined;
  }

  #headOf(note: string): TreeHead {
    const head = parseTreeHead(parseNote(note).text);
    if (head.origin !== this.#options.origin) throw new TlogError(`the checkpoint belongs to ${head.origin}`);
    return head;
  }
}

async function alarmOf(step: Promise<void>): Promise<Alarm | undefined> {
  try {
    await step;
    return undefined;
  } catch (error) {
    if (error instanceof AlarmError) return error.alarm;
    if (!(error instanceof TlogError)) throw error;
    return { kind: error instanceof MissingError ? 'missing' : 'unverified', message: error.message };
  }
}

async function textOf(log: PublishedLog, path: string): Promise<string | undefined> {
  const bytes = await log.read(path);
  return bytes && Buffer.from(bytes).toString();
}

/** True if `beginning` is a prefix of `tree`. @throws TlogError if the tiles do not match `tree` */
async function beginsWith(log: PublishedLog, tree: Tree, beginning: Tree): Promise<boolean> {
  const { treeSize: size, rootHash } = beginning;
  if (size >= tree.treeSize) return size === tree.treeSize && equalHashes(rootHash, tree.rootHash);
  const nodes = nodesFromTiles((level, index) =>
    requireTile(log, { level, index, width: tileWidth(tree.treeSize, level, index) }),
  );
  const actual = await treeRoot(size, nodes);
  const proof = await consistencyProof(size, tree.treeSize, nodes);
  if (size > 0 && !verifyConsistency(size, tree.treeSize, actual, tree.rootHash, proof))
    throw new TlogError('the tiles do not match the signed checkpoint');
  return equalHashes(actual, rootHash);
}
