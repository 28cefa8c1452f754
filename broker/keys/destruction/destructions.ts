/**
 * Runs scheduled key destruction: disables a version, waits out the cancellation period, then destroys its objects.
 *
 * Each step is idempotent and starts with a conditional state change that only one broker can win, so destruction
 * resumes after a crash or a token outage.
 */

import { isServing } from '../../../hsm-adapters/adapter.ts';
import type { KeyPolicy } from '../../../policy/decision.ts';
import { defaultMs } from '../../../policy/schema/defaults.ts';
import { type AddAuditDetail, auditedBrokerChange } from '../../audit/entry/audited-change.ts';
import { AuditError, type AuditLog, type EntryValue } from '../../audit/entry/entry.ts';
import { lastmile } from '../../base/command-hint.ts';
import { SerialWork } from '../../base/serial-work.ts';
import { toOperatorFailure } from '../../common/errors/adapter-failure.ts';
import { Failure } from '../../common/errors/failure.ts';
import { isFutureDated, type ScheduleClock } from '../../common/schedule-clock.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { AcceptedRead, AcceptedReadStore } from '../../state/tables/accepted-read-rows.ts';
import {
  type DestructionRow,
  DestructionRows,
  type DestructionStore,
  type RefusedDecryption,
  refusalOf,
} from '../../state/tables/destruction-rows.ts';
import { stateStamp } from '../../state/tables/key-rows.ts';
import {
  Blocked,
  type Blocker,
  blockerOf,
  clockBlocker,
  frozenBlocker,
  problemText,
  tokenBlocker,
} from '../blockers/blocker.ts';
import { LeaderNotes, onBecomingLeader } from '../cluster/leader-tasks.ts';
import type { EncryptionCounter } from '../gcm-limits.ts';
import { type KeyCatalog, type KeyVersion, settingsOf, type TokenObject } from '../key-catalog.ts';
import { isDestroyedOrDestroying, type KeyState } from '../key-state.ts';
import type { KeyLifecycle } from '../lifecycle/key-lifecycle.ts';
import type { TokenKeys } from '../token-keys.ts';
import {
  type CheckedLoss,
  checkDataLoss,
  type DataLossSources,
  type Dependents,
  outstandingIn,
  refuseKnownGaps,
  requireAcceptedLoss,
  stillRead,
} from './data-loss.ts';
import type { AcceptedLoss } from './destroy-command.ts';
import { destroyObject, type VersionObject } from './destroy-object.ts';
import type { RefusedDecryptions } from './refused-decryptions.ts';
import { requireFinalLogs, requireStillExpired } from './valid-output.ts';

export interface DestructionsOptions extends DataLossSources {
  readonly store: DestructionStore;
  readonly acceptedReads: AcceptedReadStore;
  readonly refusedDecryptions: RefusedDecryptions;
  readonly catalog: KeyCatalog;
  readonly keys: Pick<TokenKeys, 'tokens' | 'tokenOf' | 'report' | 'forget'>;
  readonly freezes: Pick<Freezes, 'isFrozen'>;
  readonly lifecycle: Pick<KeyLifecycle, 'check' | 'change'>;
  readonly encryptions: EncryptionCounter;
  readonly terms: (key: string) => KeyPolicy | undefined;
  readonly audit: Pick<AuditLog, 'append' | 'origin'>;
  readonly cluster: Cluster | undefined;
  /** The broker's clock, which ignores changes to the system time. */
  readonly clock: ScheduleClock & { steadyNow(): number };
  readonly log: Log;
}

interface DestructionRequest extends Omit<DestructionRow, 'dueAt' | 'done' | 'refusals'> {
  /** The reads that the requester accepts, from `check`. */
  readonly reads?: readonly AcceptedRead[];
}

export interface Destruction extends DestructionRow {
  /** Why it is blocked, apart from the waiting period. Empty if it is not. */
  readonly problem: string;
  /** The cause of `problem`. */
  readonly blocker: Blocker | undefined;
  /** False once the broker has begun to destroy its objects. */
  readonly isCancellable: boolean;
  /** True if a refused decryption holds it. */
  readonly isStillRead: boolean;
  /** Says until when this broker's clock postpones it. Empty if it does not. */
  readonly postponed: string;
  /** True if it is due later than a destruction scheduled now would be. */
  readonly isFutureDated: boolean;
}

type Problem = Pick<Destruction, 'problem' | 'blocker'>;

const POLL_MS = 15_000;
/** Maximum backoff for attempts that read or write the audit log. */
const MAX_BACKOFF_MS = 3_600_000;

export class Destructions {
  /** False while blockers are unknown, because no poll has finished since the start. */
  isChecked = false;
  readonly #options: DestructionsOptions;
  #rows: readonly DestructionRow[] = [];
  readonly #problems = new Map<string, Blocker>();
  readonly #failed = new Map<
    string,
    { readonly error: unknown; readonly restMs: number; readonly until: number }
  >();
  readonly #closing = new AbortController();
  readonly #subscriptions = new DisposableStack();
  #notes: LeaderNotes | undefined;
  #timer: NodeJS.Timeout | undefined;
  readonly #polling = new SerialWork();

  private constructor(options: DestructionsOptions) {
    this.#options = options;
  }

  static async open(options: DestructionsOptions): Promise<Destructions> {
    const destructions = new Destructions(options);
    destructions.#rows = await options.store.all();
    if (options.cluster !== undefined) destructions.#share(options.cluster);
    options.refusedDecryptions.onFirst = () => destructions.#pollAfter(0);
    destructions.#pollAfter(0);
    return destructions;
  }

  /** Only the leader destroys keys. The other brokers display its progress. */
  #share(cluster: Cluster): void {
    const notes = () =>
      [...this.#problems].map(([about, blocker]) => ({ about, ...problemOf(blocker), awaited: '' }));
    this.#notes = this.#subscriptions.use(new LeaderNotes(cluster, 'destructions', notes));
    this.#subscriptions.use(onBecomingLeader(cluster, () => this.#pollAfter(0)));
    const following = cluster.follow(DestructionRows, async () => {
      this.#rows = await this.#options.store.all();
      this.#pollAfter(0);
    });
    this.#subscriptions.use(following);
  }

  list(): readonly Destruction[] {
    return this.#rows.flatMap((row) => {
      const version = this.#options.catalog.find(row.key, row.version);
      // The row of a cancelled destruction remains until the next poll.
      if (!isPendingDestruction(version)) return [];
      const refused = this.#refusalOf(row);
      return {
        ...row,
        ...(refused === undefined
          ? this.#lastProblem(idOf(row))
          : problemOf(stillRead(version, refused).blocker)),
        isCancellable: version.state === 'destroy-scheduled',
        isStillRead: refused !== undefined,
        postponed: problemText(this.#postponement(row.dueAt)),
        isFutureDated: isFutureDated(row.dueAt - this.#waitMs(row.key), this.#options.clock),
      };
    });
  }

  #lastProblem(id: string): Problem {
    if (this.#options.cluster?.isLeader !== false) return problemOf(this.#problems.get(id));
    const note = this.#notes?.about(id);
    return { problem: note?.problem ?? '', blocker: note?.blocker };
  }

  /** Reads that a scheduled destruction has accepted do not count as stopping it. @throws see `outstandingIn` */
  async dependentsOf(version: KeyVersion, signal: AbortSignal): Promise<Dependents> {
    const accepted = await this.#options.acceptedReads.of(version.name, version.version, stateStamp(version));
    return outstandingIn(this.#options, version, accepted, signal);
  }

  /** @throws Failure see `checkDataLoss` and `KeyLifecycle.check` */
  async check(
    request: Pick<DestructionRow, 'key' | 'version'> & AcceptedLoss,
    signal: AbortSignal,
  ): Promise<CheckedLoss> {
    const current = this.#options.lifecycle.check('destroy', request.key, request.version);
    return await checkDataLoss(current, request, this.#options, signal);
  }

  /** Durably disables the version and starts the cancellation period. @throws Failure see `KeyLifecycle.check` */
  async begin({ reads = [], ...request }: DestructionRequest, recheck?: () => void): Promise<KeyVersion> {
    const { lifecycle, store } = this.#options;
    // Change the state first. A row without the state has no effect, whereas a missing row is recreated.
    const scheduled = await lifecycle.change('destroy', request.key, request.version, 0, undefined, recheck);
    await this.#accept(scheduled, reads);
    await store.put({ ...request, dueAt: this.#dueAt(request.key), done: [] });
    this.#failed.delete(scheduled.id);
    this.#problems.delete(scheduled.id);
    this.#rows = await store.all();
    this.#scheduleNextPoll();
    return scheduled;
  }

  /** If this write is lost, the reads hold the destruction. */
  async #accept(version: KeyVersion, accepted: readonly AcceptedRead[]): Promise<void> {
    if (accepted.length === 0) return;
    const reads = accepted.map(({ origin, leaf }) => ({ origin, leaf }));
    await this.#options.acceptedReads.put(version.name, version.version, stateStamp(version), reads);
  }

  /** Waits for any token operation in progress. */
  async close(): Promise<void> {
    this.#closing.abort(new Failure('CANCELLED', 'the broker is shutting down'));
    this.#subscriptions.dispose();
    clearTimeout(this.#timer);
    await this.#polling.settled();
  }

  #waitMs(key: string): number {
    return this.#options.terms(key)?.destroyAfterMs ?? defaultMs('destroyAfter');
  }

  /** Counts from the latest time that it may be, so that correcting a slow clock does not shorten the wait. */
  #dueAt(key: string): number {
    return Math.ceil(this.#latestNow()) + this.#waitMs(key);
  }

  #latestNow(): number {
    const { clock } = this.#options;
    const uncertaintyMs = clock.uncertaintyMs();
    if (uncertaintyMs === 0) return clock.now();
    const outvotedByMs = clock.outvotedByMs?.();
    if (outvotedByMs !== undefined) return clock.now() - Math.min(0, outvotedByMs);
    // `steadyNow` resumes from the audit log's last entry.
    if (!Number.isFinite(uncertaintyMs)) return Math.max(clock.now(), clock.steadyNow(), Date.now());
    // An adopted step is in both amounts, and can only have put the clock ahead.
    const behindMs = Math.max(0, uncertaintyMs - clock.unseenMs());
    return Math.max(clock.now() + behindMs, Date.now());
  }

  #postponement(dueAt: number): Blocker | undefined {
    const { clock } = this.#options;
    return clockBlocker(dueAt, dueAt - clock.earliestNow(), clock);
  }

  #pollAfter(ms: number): void {
    clearTimeout(this.#timer);
    if (this.#closing.signal.aborted) return;
    this.#timer = setTimeout(() => {
      void this.#polling.enqueue(() => this.#poll()).finally(() => this.#scheduleNextPoll());
    }, ms).unref();
  }

  /** Schedules the next poll, earlier than usual if a destruction is due. */
  #scheduleNextPoll(): void {
    const now = this.#options.clock.earliestNow();
    const due = this.#rows.map(({ dueAt }) => dueAt - now).filter((ms) => ms > 0);
    this.#pollAfter(Math.min(POLL_MS, ...due));
  }

  /** Runs the due steps. Never rejects: failures are reported and retried. */
  async #poll(): Promise<void> {
    const { store, log, cluster } = this.#options;
    try {
      await this.#markRefusals();
      if (cluster?.isLeader === false) return;
      // Another broker may have received a freeze or a cancellation.
      if (cluster !== undefined && this.#rows.length > 0) await cluster.catchUp();
      await this.#restoreMissingRows();
      for (const row of await store.all()) {
        if (this.#closing.signal.aborted) return;
        await this.#tryAdvance(row);
      }
      this.#rows = await store.all();
    } catch (error) {
      log('error', 'cannot check scheduled key destructions', { error: String(error) });
    } finally {
      this.isChecked = true;
    }
  }

  /** Copies this broker's refusals to the state. There every member sees them, and they outlast its audit log. */
  async #markRefusals(): Promise<void> {
    const { catalog, refusedDecryptions, cluster, log } = this.#options;
    if (cluster?.writeBlockedReason !== undefined) return;
    for (const row of this.#rows) {
      const version = catalog.find(row.key, row.version);
      if (version === undefined) continue;
      try {
        await this.#mark(row, await refusedDecryptions.of(version, this.#closing.signal));
      } catch (error) {
        // The next poll tries again, and the recount asks too.
        log('warn', 'cannot record refused decryptions', { key: version.id, error: String(error) });
      }
    }
  }

  async #mark(row: DestructionRow, refused: RefusedDecryption | undefined): Promise<void> {
    const { store } = this.#options;
    if (refused === undefined) return;
    if (row.despiteReads) return;
    if (this.#refusalOf(row) !== undefined) return;
    await store.putDone(row.key, row.version, { refused });
    this.#rows = await store.all();
  }

  #refusalOf(row: DestructionRow): RefusedDecryption | undefined {
    const version = this.#options.catalog.find(row.key, row.version);
    if (version?.state !== 'destroy-scheduled') return undefined;
    if (row.despiteReads) return undefined;
    return refusalOf(row, version);
  }

  /** Recreates missing rows. State recovered from the audit log shows which versions to destroy, but not when. */
  async #restoreMissingRows(): Promise<void> {
    const { store, catalog } = this.#options;
    const known = new Set((await store.all()).map(idOf));
    for (const one of catalog.all()) {
      const { id, name: key, version } = one;
      if (!isPendingDestruction(one) || known.has(id)) continue;
      const reason = 'it was to be destroyed when the state was lost';
      await store.add({
        key,
        version,
        dueAt: this.#dueAt(key),
        abandoned: 0,
        done: [],
        by: 'lastmile',
        reason,
      });
    }
  }

  async #tryAdvance(row: DestructionRow): Promise<void> {
    const id = idOf(row);
    try {
      await this.#advance(row);
      this.#problems.delete(id);
    } catch (error) {
      if (this.#closing.signal.aborted) return;
      const failure = error instanceof AuditError ? error : toOperatorFailure(error);
      if (problemText(this.#problems.get(id)) !== failure.message) {
        this.#options.log('warn', 'a key destruction is blocked', { key: id, why: failure.message });
      }
      this.#problems.set(id, blockerOf(failure, failure.message));
    }
  }

  async #advance({ key, version }: DestructionRow): Promise<void> {
    const { catalog, store, keys, cluster } = this.#options;
    let current = catalog.find(key, version);
    if (!isPendingDestruction(current)) {
      await catalog.reload();
      current = catalog.find(key, version);
    }
    // Do not await before this call: the version could be rescheduled meanwhile, and the new row must survive.
    if (!isPendingDestruction(current)) return await store[cluster ? 'endUnlessWanted' : 'end'](key, version);
    // Read the row after the version, so that it cannot belong to an earlier scheduling.
    const row = await store.find(key, version);
    if (row === undefined) return;
    if (current.state === 'destroy-scheduled') {
      await this.#refuseKnownGaps(current, row);
      if (!this.#mayBegin(current, row)) return;
      await this.#recount(current, row);
      if (!this.#mayBegin(current, row)) return;
      current = await this.#changeState(current, 'destroying', row);
      if (current?.state !== 'destroying') return;
      keys.forget(current);
    }
    const waiting: unknown[] = [];
    for (const object of current.objects) {
      if (row.done.includes(object.tokenSerial)) continue;
      // An unreachable token must not block the others.
      await this.#destroyOn(current, object, row).catch((error: unknown) => waiting.push(error));
    }
    if (waiting.length > 0) throw waiting[0];
    await this.#changeState(current, 'destroyed', row);
    await store.end(key, version);
  }

  /** Reports these from the start of the waiting period, because overriding them starts another. */
  async #refuseKnownGaps(version: KeyVersion, row: DestructionRow): Promise<void> {
    await requireFinalLogs(version, this.#options);
    await refuseKnownGaps(this.#options, version, row.without ?? []);
  }

  /**
   * Since the version was disabled, encryptions in flight may have been logged, history may have been lost, and callers
   * may have asked for it. @throws Failure CONFLICT if more would be lost than the requester accepted
   */
  async #recount(version: KeyVersion, row: DestructionRow): Promise<void> {
    this.#checkBackoff(version.id);
    if (version.purpose === 'sign') await requireStillExpired(version, this.#options);
    const outstanding = await this.dependentsOf(version, this.#closing.signal);
    await this.#mark(row, outstanding.refused);
    try {
      requireAcceptedLoss(version, row, outstanding);
    } catch (error) {
      // Otherwise each poll would read every broker's log.
      this.#backOff(version.id, error);
      throw error;
    }
  }

  /** Act on the result without awaiting first. @throws Failure CONFLICT if a caller, a freeze or the clock blocks it */
  #mayBegin({ name, version, state, stateSince }: KeyVersion, row: DestructionRow): boolean {
    const { catalog, clock, refusedDecryptions } = this.#options;
    const { dueAt } = row;
    const now = catalog.find(name, version);
    if (now?.state !== state || now.stateSince !== stateSince) return false;
    const refused = this.#refusalOf(row) ?? refusedDecryptions.known(now);
    if (refused !== undefined && !row.despiteReads) throw stillRead(now, refused);
    if (clock.now() < dueAt) return false;
    if (clock.earliestNow() < dueAt) {
      const why = this.#postponement(dueAt);
      if (why === undefined) return false;
      throw new Blocked(why);
    }
    this.#refuseFrozen('key', name);
    const hold = this.#options.cluster?.hold;
    if (hold !== undefined) throw hold;
    return true;
  }

  async #destroyOn(version: KeyVersion, object: TokenObject, row: DestructionRow): Promise<void> {
    const { keys, audit, encryptions, store } = this.#options;
    const { tokenSerial } = object;
    const token = keys.tokenOf(tokenSerial);
    if (token === undefined) {
      throw new Blocked({
        id: 'key-change-token-missing',
        serial: tokenSerial,
        fact: `no configured token has serial ${tokenSerial}`,
        advice: `; if it is permanently gone, run ${lastmile`keys take-off ${tokenSerial} --reason '…'`}`,
      });
    }
    if (!isServing(token) || token.info?.serial !== tokenSerial) {
      throw new Blocked(tokenBlocker(token), 'TOKEN_UNREACHABLE');
    }
    const refuseFrozen = (): void => {
      this.#refuseFrozen('key', row.key);
      this.#refuseFrozen('token', token.name);
    };
    refuseFrozen();
    const about = { version: version.version, token: tokenSerial };
    const what = `${version.id} on ${tokenSerial}`;
    this.#checkBackoff(what);
    let isAudited = false;
    const wasThere = await destroyObject(
      token,
      { version, object },
      {
        origin: audit.origin,
        encryptions,
        others: this.#othersOn(tokenSerial, version),
        recorded: (destroy) => {
          isAudited = true;
          return this.#audited(row, about, () => {
            // Check again: a freeze may have arrived during the self-test or the audit write.
            refuseFrozen();
            return destroy().catch((error: unknown) => {
              throw toOperatorFailure(error);
            });
          });
        },
      },
    ).catch((error: unknown) => {
      if (isAudited) this.#backOff(what, error);
      throw error;
    });
    if (!wasThere) await this.#audited(row, { ...about, found: 'nothing' }, async () => undefined);
    await store.putDone(row.key, row.version, tokenSerial);
  }

  #refuseFrozen(kind: 'key' | 'token', subject: string): void {
    if (this.#options.freezes.isFrozen(kind, subject)) throw new Blocked(frozenBlocker(kind, subject));
  }

  /** Rethrows the last error until the backoff has passed. */
  #checkBackoff(what: string): void {
    const last = this.#failed.get(what);
    if (last !== undefined && this.#options.clock.steadyNow() < last.until) throw last.error;
  }

  #backOff(what: string, error: unknown): void {
    const backoffMs = Math.min(2 * (this.#failed.get(what)?.restMs ?? POLL_MS), MAX_BACKOFF_MS);
    this.#failed.set(what, { error, restMs: backoffMs, until: this.#options.clock.steadyNow() + backoffMs });
  }

  /** Returns another key verified on the token since its login, or else all others that the catalog lists there. */
  #othersOn(tokenSerial: string, { id }: KeyVersion): readonly VersionObject[] {
    const { keys, catalog } = this.#options;
    const { proven } = keys.report(keys.tokenOf(tokenSerial)!);
    const others = catalog.all().flatMap((version) => {
      const object = version.objects.find((one) => one.tokenSerial === tokenSerial);
      return object === undefined || version.id === id || isDestroyedOrDestroying(version.state)
        ? []
        : [{ version, object }];
    });
    const known = others.find(({ version }) => proven.includes(version.id));
    return known === undefined ? others : [known];
  }

  /** Audits the change. If a cancellation or another broker changed the version first, returns its current value. */
  #changeState(version: KeyVersion, state: KeyState, row: DestructionRow): Promise<KeyVersion | undefined> {
    return this.#audited(row, { version: version.version, state }, async (note) => {
      const { catalog, store } = this.#options;
      // Check again: a freeze, a refused decryption or a cancellation may have arrived during the audit write.
      const latest = (await store.find(row.key, row.version)) ?? row;
      const isOpen = state !== 'destroying' || this.#mayBegin(version, latest);
      const changed = isOpen ? await catalog.changeStates([version], state) : undefined;
      const now = changed?.[0] ?? catalog.find(version.name, version.version);
      if (now !== undefined) note({ settings: settingsOf(now) });
      return now;
    });
  }

  /** Audits a change like an operator's call, with the broker acting on behalf of the requester. */
  #audited<T>(
    row: DestructionRow,
    more: { readonly [name: string]: EntryValue },
    change: (note: AddAuditDetail) => Promise<T>,
  ): Promise<T> {
    return auditedBrokerChange(this.#options.audit, 'Admin.DestroyKeyVersion', row, more, change);
  }
}

const idOf = ({ key, version }: Pick<DestructionRow, 'key' | 'version'>): string => `${key}#${version}`;

function problemOf(blocker: Blocker | undefined): Problem {
  return { problem: problemText(blocker), blocker };
}

function isPendingDestruction(version: KeyVersion | undefined): version is KeyVersion {
  return version?.state === 'destroy-scheduled' || version?.state === 'destroying';
}
