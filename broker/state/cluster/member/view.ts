/**
 * One broker's view of the journal: it takes what continues the history that it has, and puts back what the database has lost.
 *
 * Every record is on this broker's disk before anybody goes by it. So whatever was ever acted on is in some broker's copy, and
 * after a fail-over or a restore the longest copy is the truth, provided that nobody appends until all have been heard. That is the
 * doubt: it begins with any sign that the database has gone back, and ends when every other broker has answered.
 */

import { randomUUID } from 'node:crypto';
import type { Log } from '../../../common/telemetry/log.ts';
import { type Call, decodeCall } from '../call.ts';
import { type Journal, JournalError, type Look, type Page, recordId, type StoredRecord } from '../journal.ts';
import { stepOf } from '../ports.ts';
import type { Outcome, Remembered, Replica } from '../replica.ts';
import type { Peers } from './peers.ts';
import type { Statement, Statements } from './statements.ts';

/** A record that is durable here. */
export interface Applied {
  readonly id: string;
  readonly calls: readonly Call[];
  /** Undefined: it did nothing. */
  readonly outcomes: readonly Outcome[] | undefined;
}

interface ViewOptions {
  readonly replica: Replica;
  readonly remembered: Remembered;
  readonly journal: Journal;
  readonly statements: Statements;
  readonly peers: Peers;
  /** The highest version that this broker's log says it has gone by. */
  readonly seenVersion: number;
  /** What this broker has just signed: that is not verified again. */
  readonly signedHere: (id: string, signature: Uint8Array) => Statement<'record'> | undefined;
  readonly onApplied: (applied: Applied) => void;
  readonly log: Log;
}

const PUT_BACK_AT_ONCE = 200;
const RESTORED = 'deploy/runbooks/database-restored.md';

export class View {
  readonly #options: ViewOptions;
  #remembered: Remembered;
  #seenVersion: number;
  /** What this broker asks the others while it is in doubt. */
  asks: string | undefined;
  /** What it answers. */
  answers: readonly string[] = [];
  /** Why it cannot follow the journal; undefined: it does. */
  fault: string | undefined;
  /** The database is that of another cluster. */
  isElsewhere = false;
  /** Of the copy. */
  version: number;
  /** Heartbeats that the cluster has gone on without, by origin. */
  readonly #givenUp = new Map<string, number>();

  constructor(options: ViewOptions) {
    this.#options = options;
    this.#remembered = options.remembered;
    this.#seenVersion = options.seenVersion;
    this.version = options.replica.position.version;
    if (options.remembered.isInDoubt) this.asks = randomUUID();
  }

  get cluster(): string {
    return this.#remembered.cluster;
  }

  get epoch(): string {
    return this.#remembered.epoch;
  }

  /** Durable when it returns. */
  remember(changes: Partial<Remembered>): void {
    const remembered = { ...this.#remembered, ...changes };
    this.#options.replica.remember(remembered);
    this.#remembered = remembered;
  }

  /** The log has gone by a version that neither the state nor the database has: both were put back. */
  get isBehindLog(): boolean {
    return this.version < this.#seenVersion;
  }

  /** For every entry of the log: the next start learns from the last one what was gone by. */
  get seenVersion(): number {
    return Math.max(this.version, this.#seenVersion);
  }

  /** Why what this broker has may not be all, in words; undefined: it is. */
  get doubt(): string | undefined {
    if (this.isBehindLog)
      return `this broker's log has seen version ${this.#seenVersion} of what is shared, and its state and the database end before that: see ${RESTORED}`;
    if (this.asks === undefined) return undefined;
    const behind = this.#behindItsLog();
    if (behind !== undefined && this.awaited().length === 0)
      return `the log of ${behind} has seen more than the database and any broker's state: see ${RESTORED}`;
    return `the database has failed over or was restored, and ${this.awaited().join(', ') || 'this broker'} has not said yet what it had seen: see ${RESTORED}`;
  }

  /** Another broker that knows of records which it cannot put back. */
  #behindItsLog(): string | undefined {
    return this.#options.peers.heartbeats.find(({ isBehindLog }) => isBehindLog === true)?.origin;
  }

  /** Brokers that have never taken part cannot have seen anything. */
  awaited(): readonly string[] {
    const { peers, replica } = this.#options;
    if (this.asks === undefined) return [];
    return peers.origins.filter((origin) => {
      const heartbeat = peers.heartbeatOf(origin);
      if (heartbeat === undefined) return replica.numberOf(origin) > 0;
      return !heartbeat.answers.includes(this.asks!) || !this.#has(heartbeat.position);
    });
  }

  #has({ version, root }: Statement<'heartbeat'>['position']): boolean {
    const { replica } = this.#options;
    return version < replica.base.version || replica.rootAt(version) === root;
  }

  /** Each sign asks anew: an answer from before it says nothing of what the database has now. */
  beginDoubt(why: string): void {
    if (this.asks === undefined)
      this.#options.log('warn', 'the shared database may have lost records', { why });
    this.asks = randomUUID();
    this.answers = [];
    if (!this.#remembered.isInDoubt) this.remember({ isInDoubt: true });
  }

  /** For a broker that was away, or is new: what went back meanwhile may have left it no sign of its own. */
  takeOverDoubt({ epoch }: Look): void {
    const { peers } = this.#options;
    if (this.asks !== undefined) return;
    // One that has parted asks for ever, and answers nobody.
    const heartbeats = peers.heartbeats.filter(({ hasParted }) => !hasParted);
    const asking = heartbeats.find(({ origin, asks }) => asks !== undefined && peers.isLive(origin));
    const isVouchedFor = heartbeats.some((one) => one.epoch === epoch && one.asks === undefined);
    if (asking !== undefined) this.beginDoubt(`${asking.origin} doubts it`);
    else if (this.epoch === '' && peers.heartbeats.length > 0 && !isVouchedFor)
      this.beginDoubt('no other broker has gone by its timeline');
  }

  #endDoubt(): void {
    if (this.asks !== undefined) this.#options.log('info', 'the shared database is trusted again');
    this.remember({ isInDoubt: false });
    this.asks = undefined;
  }

  /**
   * Looks until the copy and the database agree, or cannot.
   *
   * @param onLook with each look at this cluster's database, before anything follows from it
   * @returns the last look
   * @throws JournalError
   */
  async look(onLook: (look: Look) => void): Promise<Look> {
    const { journal, replica, peers } = this.#options;
    // A database that takes what is put back and does not show it is not asked for ever.
    let mended = '';
    for (;;) {
      const look = await journal.look(replica.position.version);
      this.isElsewhere = look.cluster !== undefined && look.cluster !== this.cluster;
      peers.hear(this.cluster, look.heartbeats);
      if (!this.isElsewhere) onLook(look);
      if (
        mended === `${look.epoch} ${look.head.version}` &&
        (look.cluster === undefined || look.head.version < this.version)
      )
        throw new JournalError('away', 'the shared database does not take the records that it lacks');
      mended = `${look.epoch} ${look.head.version}`;
      const before = replica.position.version;
      if (await this.#mend(look)) continue;
      if (this.fault === undefined) this.take(look);
      const { version } = replica.position;
      if (this.fault === undefined && version < look.head.version) {
        if (version > before) continue;
        this.fault = this.#tampered(`record ${version + 1} is missing`);
      }
      if (this.fault === undefined) this.#conclude();
      else this.answers = [];
      return look;
    }
  }

  /** The database has all that this broker has, and the other way round. */
  #conclude(): void {
    const { peers } = this.#options;
    this.answers = peers.heartbeats.flatMap(({ asks }) => asks ?? []);
    if (this.asks !== undefined && this.awaited().length === 0 && this.#behindItsLog() === undefined)
      this.#endDoubt();
  }

  /**
   * Brokers that have said that they have records which the database does not show: they are held back or lost, or it shows a broker
   * that runs another history. One that has parted from the database says so itself, and stops nobody.
   */
  ahead(): readonly string[] {
    const { peers } = this.#options;
    return peers.heartbeats
      .filter(({ hasParted }) => !hasParted)
      .filter(
        ({ origin, position }) =>
          position.version > this.version || (peers.isLive(origin) && !this.#has(position)),
      )
      .filter(({ origin, beat }) => beat > (this.#givenUp.get(origin) ?? -1))
      .map(({ origin }) => origin);
  }

  /** By its last heartbeat: its version is not one of another history. */
  isOfOurHistory(origin: string): boolean {
    const position = this.#options.peers.heartbeatOf(origin)?.position;
    return position !== undefined && this.#has(position);
  }

  /** Sets `fault`. Whether it has written to the database, which is then looked at again. */
  async #mend(look: Look): Promise<boolean> {
    const { journal, replica } = this.#options;
    const { position, base } = replica;
    this.fault = undefined;
    if (this.isElsewhere) {
      this.fault = 'the database is that of another cluster: correct cluster.database';
      return false;
    }
    // Its founding: nothing can have been lost.
    if (this.epoch === '' && look.cluster === undefined && position.version === 0) {
      await journal.rewrite({ epoch: look.epoch, headVersion: 0, cluster: this.cluster, base });
      return true;
    }
    if (look.epoch !== this.epoch) {
      if (this.epoch !== '') this.beginDoubt('it has another timeline, or was made anew');
      this.remember({ epoch: look.epoch });
    }
    const { epoch, head } = look;
    const isShort = look.cluster === undefined || head.version < position.version;
    if (!isShort) {
      if (look.rootAtFrom === position.root) return false;
      this.fault =
        look.base > position.version
          ? 'the database has pruned records that this broker lacks: restart it, and it takes the snapshot'
          : this.#forked();
      return false;
    }
    const isTooOld = look.cluster === undefined || head.version < base.version;
    if (!isTooOld && replica.rootAt(head.version) !== head.root) {
      this.fault = this.#forked();
      return false;
    }
    this.beginDoubt(`it ends at version ${head.version}, and this broker has seen ${position.version}`);
    if (isTooOld) await journal.rewrite({ epoch, headVersion: head.version, cluster: this.cluster, base });
    else {
      const records = replica.recordsAfter(head.version, PUT_BACK_AT_ONCE);
      await journal.append({
        epoch,
        from: head,
        records,
        isAtHead: true,
        isUrgent: true,
        waitsForStandby: false,
      });
    }
    return true;
  }

  /** Whether a page that was asked for from this broker's position continues its history. */
  continues(page: Page): boolean {
    return page.epoch === this.epoch && page.rootAtFrom === this.#options.replica.position.root;
  }

  /** Applies its records, up to the first that does not count: that sets `fault`. @throws when the state cannot be written */
  take({ records }: Page): void {
    if (records.length === 0) return;
    const { replica, onApplied, peers } = this.#options;
    const applied: Applied[] = [];
    let goesOn = false;
    replica.store.transaction(() => {
      for (const record of records) {
        const id = recordId(record);
        const checked = this.#check(record, id);
        if (typeof checked === 'string') {
          this.fault = checked;
          return;
        }
        const { statement, calls } = checked;
        const outcomes = replica.apply(record, statement.number, calls);
        if (outcomes !== undefined && statement.origin === this.#options.statements.origin)
          for (const call of statement.calls) replica.dropUnsent(call);
        goesOn ||= outcomes !== undefined && statement.goesOn === this.epoch;
        applied.push({ id, calls, outcomes });
      }
    });
    this.version += applied.length;
    for (const one of applied) onApplied(one);
    if (!goesOn) return;
    for (const { origin, beat } of peers.heartbeats) this.#givenUp.set(origin, beat);
    this.#seenVersion = 0;
    this.#endDoubt();
  }

  #check(record: StoredRecord, id: string): { statement: Statement<'record'>; calls: Call[] } | string {
    const { replica, statements, signedHere } = this.#options;
    const version = replica.position.version + 1;
    if (record.version !== version) return this.#tampered(`record ${version} is missing`);
    const own = record.origin === statements.origin ? signedHere(id, record.signature) : undefined;
    const statement = own ?? statements.read('record', this.cluster, record);
    if (typeof statement === 'string') return this.#tampered(`record ${version} ${statement}`);
    if (!this.#has(statement.basis))
      return this.#tampered(`record ${version} was written after another history than this broker's`);
    const calls = statement.calls.map(decodeCall);
    const unknown = calls.find(({ port, method }) => stepOf(port, method) === undefined);
    if (unknown !== undefined)
      return `record ${version}, of ${record.origin}, has a step that this version of Lastmile does not know (${unknown.port}.${unknown.method}): upgrade this broker`;
    return { statement, calls };
  }

  #forked(): string {
    return `the database has another history than this broker, which is at version ${this.#options.replica.position.version}: see ${RESTORED}`;
  }

  #tampered(what: string): string {
    return `in the shared database, ${what}: see ${RESTORED}`;
  }
}
