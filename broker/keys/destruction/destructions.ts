/**
 * The end of versions of keys: out of use first, and off their tokens when nobody has taken them back.
 *
 * Each step begins with a state of the version that the store lets one broker bring about, and is done by looking first whether it is:
 * a broker that ended at any moment, and a token that was away, are made up for.
 */

import { isServing } from '../../../hsm-adapters/adapter.ts';
import type { KeyTerms } from '../../../policy/decision.ts';
import { AuditError, type AuditLog, type EntryValue } from '../../audit/entry/entry.ts';
import { type Note, recordedOwnChange } from '../../audit/entry/recorded-change.ts';
import { lastmile } from '../../common/command-hint.ts';
import { toOperatorFailure } from '../../common/errors/adapter-failure.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { Freezes } from '../../state/freezes.ts';
import {
  type DestructionRow,
  DestructionRows,
  type DestructionStore,
} from '../../state/tables/destruction-rows.ts';
import { onTakingOver, StewardNotes } from '../cluster/steward.ts';
import type { EncryptionCounter } from '../gcm-uses.ts';
import { type KeyCatalog, type KeyVersion, settingsOf, type TokenObject } from '../key-catalog.ts';
import { isGivenUp, type KeyState } from '../key-state.ts';
import type { KeyLifecycle } from '../lifecycle/key-lifecycle.ts';
import type { TokenKeys } from '../token-keys.ts';
import { destroyObject, type Held } from './destroy-object.ts';
import { type LossSources, outstandingIn, refuseLoss } from './loss.ts';

export interface DestructionsOptions extends LossSources {
  readonly store: DestructionStore;
  readonly catalog: KeyCatalog;
  readonly keys: Pick<TokenKeys, 'tokens' | 'tokenOf' | 'report' | 'forget'>;
  readonly freezes: Pick<Freezes, 'isFrozen'>;
  readonly lifecycle: Pick<KeyLifecycle, 'check' | 'change'>;
  readonly encryptions: EncryptionCounter;
  /** `keys` of the policy in force. */
  readonly terms: (key: string) => KeyTerms | undefined;
  readonly audit: Pick<AuditLog, 'append' | 'origin'>;
  readonly cluster?: Cluster | undefined;
  /** The broker's own: it does not follow when somebody sets the machine's. */
  readonly clock: { readonly now: () => number; readonly doubtMs: () => number };
  readonly log: Log;
}

type DestructionRequest = Omit<DestructionRow, 'dueAt' | 'done'>;

interface Destruction extends DestructionRow {
  /** What it waits for beside the time, in words; empty: nothing. */
  readonly problem: string;
}

const WEEK_MS = 7 * 86_400_000;
/** How often it is looked whether something is due, or a token back. */
const LOOK_MS = 15_000;
/** How long at most one waits whose tries cost the log something. */
const LONGEST_REST_MS = 3_600_000;

export class Destructions {
  readonly #options: DestructionsOptions;
  #rows: readonly DestructionRow[] = [];
  readonly #problems = new Map<string, string>();
  /** What was tried at the log's cost and failed. */
  readonly #failed = new Map<
    string,
    { readonly error: unknown; readonly restMs: number; readonly until: number }
  >();
  readonly #closing = new AbortController();
  readonly #following = new DisposableStack();
  #notes: StewardNotes | undefined;
  #timer: NodeJS.Timeout | undefined;
  #looking: Promise<void> = Promise.resolve();

  private constructor(options: DestructionsOptions) {
    this.#options = options;
  }

  /** Goes on with those that are under way. */
  static async open(options: DestructionsOptions): Promise<Destructions> {
    const destructions = new Destructions(options);
    destructions.#rows = await options.store.all();
    if (options.cluster !== undefined) destructions.#share(options.cluster);
    destructions.#lookAfter(0);
    return destructions;
  }

  /** The steward destroys; the others show what it waits for. */
  #share(cluster: Cluster): void {
    const notes = () => [...this.#problems].map(([about, problem]) => ({ about, problem, awaited: '' }));
    this.#notes = this.#following.use(new StewardNotes(cluster, 'destructions', notes));
    this.#following.use(onTakingOver(cluster, () => this.#lookAfter(0)));
    const following = cluster.follow(DestructionRows, async () => {
      this.#rows = await this.#options.store.all();
      this.#lookAfter(0);
    });
    this.#following.use(following);
  }

  list(): readonly Destruction[] {
    const isOwn = this.#options.cluster?.isSteward !== false;
    const problemOf = (id: string) =>
      (isOwn ? this.#problems.get(id) : this.#notes?.about(id)?.problem) ?? '';
    return this.#rows.map((row) => ({ ...row, problem: problemOf(idOf(row)) }));
  }

  /**
   * Whether it could begin now: nothing is lost with the version but what is abandoned by number.
   *
   * @throws Failure as `KeyLifecycle.check`; CONFLICT when another number of ciphertexts is outstanding; what the log throws
   */
  async check(
    { key, version, abandoned }: Pick<DestructionRequest, 'key' | 'version' | 'abandoned'>,
    signal: AbortSignal,
  ): Promise<void> {
    await refuseLoss(
      this.#options.lifecycle.check('destroy', key, version),
      abandoned,
      this.#options,
      signal,
    );
  }

  /**
   * Takes the version out of use; from then on the time runs in which it can be taken back. Durable when it resolves.
   *
   * @throws Failure as `KeyLifecycle.check`
   */
  async begin(request: DestructionRequest): Promise<KeyVersion> {
    const { lifecycle, store } = this.#options;
    // The state first: a row without it is of nothing, and one that is lacking is made up for.
    const scheduled = await lifecycle.change('destroy', request.key, request.version);
    await store.put({ ...request, dueAt: this.#dueAt(request.key), done: [] });
    this.#failed.delete(scheduled.id);
    this.#rows = await store.all();
    this.#lookAgain();
    return scheduled;
  }

  /** What is under way on a token comes to its end. */
  async close(): Promise<void> {
    this.#closing.abort(new Failure('CANCELLED', 'the broker ends'));
    this.#following.dispose();
    clearTimeout(this.#timer);
    await this.#looking;
  }

  #dueAt(key: string): number {
    return this.#options.clock.now() + (this.#options.terms(key)?.destroyAfterMs ?? WEEK_MS);
  }

  #lookAfter(ms: number): void {
    clearTimeout(this.#timer);
    if (this.#closing.signal.aborted) return;
    this.#timer = setTimeout(() => {
      this.#looking = this.#looking.then(() => this.#look()).then(() => this.#lookAgain());
    }, ms).unref();
  }

  /** When the next is due, and soon anyway. */
  #lookAgain(): void {
    const now = this.#options.clock.now();
    const due = this.#rows.map(({ dueAt }) => dueAt - now).filter((ms) => ms > 0);
    this.#lookAfter(Math.min(LOOK_MS, ...due));
  }

  /** Does what is due. Never rejects: what keeps it is said, and tried again. */
  async #look(): Promise<void> {
    const { store, log, cluster } = this.#options;
    if (cluster?.isSteward === false) return;
    try {
      // A freeze, or who takes it back, may have been at another broker.
      if (cluster !== undefined && this.#rows.length > 0) await cluster.catchUp();
      await this.#makeUp();
      for (const row of await store.all()) {
        if (this.#closing.signal.aborted) return;
        await this.#goOn(row);
      }
      this.#rows = await store.all();
    } catch (error) {
      log('error', 'keys that are to be destroyed cannot be looked at', { error: String(error) });
    }
  }

  /** A state that was put right from the log knows what is to be destroyed, and not when. */
  async #makeUp(): Promise<void> {
    const { store, catalog } = this.#options;
    const known = new Set((await store.all()).map(idOf));
    for (const one of catalog.all()) {
      const { id, name: key, version } = one;
      if (!isToEnd(one) || known.has(id)) continue;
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

  async #goOn(row: DestructionRow): Promise<void> {
    const id = idOf(row);
    try {
      await this.#do(row);
      this.#problems.delete(id);
    } catch (error) {
      if (this.#closing.signal.aborted) return;
      const problem = error instanceof AuditError ? error.message : toOperatorFailure(error).message;
      if (this.#problems.get(id) !== problem)
        this.#options.log('warn', 'a key is not destroyed yet', { key: id, why: problem });
      this.#problems.set(id, problem);
    }
  }

  async #do({ key, version }: DestructionRow): Promise<void> {
    const { catalog, store, keys, cluster } = this.#options;
    let current = catalog.find(key, version);
    if (!isToEnd(current)) {
      // Another broker may have changed it.
      await catalog.reload();
      current = catalog.find(key, version);
    }
    // In this turn: it can be scheduled anew in the next, and that plan is to stay.
    if (!isToEnd(current)) return await store[cluster ? 'endUnlessWanted' : 'end'](key, version);
    // After the version: the store has no plan of an earlier scheduling than that.
    const row = await store.find(key, version);
    if (row === undefined) return;
    if (current.state === 'destroy-scheduled') {
      if (!this.#mayBegin(current, row)) return;
      this.#awaitTurn(current.id);
      // What was being encrypted when it went out of use may have come into the log since.
      const { total } = await outstandingIn(this.#options, current, this.#closing.signal);
      if (!this.#mayBegin(current, row)) return;
      if (total > row.abandoned) {
        const text = `${total} ciphertexts would be lost, and ${row.abandoned} are abandoned: resume it`;
        const conflict = new Failure('CONFLICT', text);
        this.#putOff(current.id, conflict);
        throw conflict;
      }
      current = await this.#bring(current, 'destroying', row);
      if (current?.state !== 'destroying') return;
      keys.forget(current);
    }
    const waiting: unknown[] = [];
    for (const object of current.objects) {
      if (row.done.includes(object.tokenSerial)) continue;
      // One that is away keeps none of the others from it.
      await this.#destroyOn(current, object, row).catch((error: unknown) => waiting.push(error));
    }
    if (waiting.length > 0) throw waiting[0];
    await this.#bring(current, 'destroyed', row);
    await store.end(key, version);
  }

  /**
   * Whether what this is the plan of may begin now: it was not taken back since, nor scheduled anew. Whoever acts on the answer
   * does so in the same turn.
   *
   * @throws Failure CONFLICT: what keeps it
   */
  #mayBegin({ name, version, state, stateSince }: KeyVersion, { dueAt }: DestructionRow): boolean {
    const { catalog, clock } = this.#options;
    const now = catalog.find(name, version);
    if (now?.state !== state || now.stateSince !== stateSince || clock.now() < dueAt) return false;
    if (!Number.isFinite(clock.doubtMs())) throw new Failure('CONFLICT', 'the clock is in doubt');
    this.#refuseFrozen('key', name);
    return true;
  }

  async #destroyOn(version: KeyVersion, object: TokenObject, row: DestructionRow): Promise<void> {
    const { keys, audit, encryptions, store } = this.#options;
    const { tokenSerial } = object;
    const token = keys.tokenOf(tokenSerial);
    if (token === undefined)
      throw new Failure(
        'CONFLICT',
        `no configured token has serial ${tokenSerial}; if it is gone for good, ${lastmile`keys take-off ${tokenSerial} --reason '…'`}`,
      );
    if (!isServing(token) || token.info?.serial !== tokenSerial)
      throw new Failure('TOKEN_UNREACHABLE', `token ${token.name} is ${token.state}`);
    const refuseFrozen = (): void => {
      this.#refuseFrozen('key', row.key);
      this.#refuseFrozen('token', token.name);
    };
    refuseFrozen();
    const about = { version: version.version, token: tokenSerial };
    const what = `${version.id} on ${tokenSerial}`;
    this.#awaitTurn(what);
    let isOnRecord = false;
    const wasThere = await destroyObject(
      token,
      { version, object },
      {
        origin: audit.origin,
        encryptions,
        others: this.#othersOn(tokenSerial, version),
        recorded: (destroy) => {
          isOnRecord = true;
          return this.#recorded(row, about, () => {
            // It was proven and put on record since.
            refuseFrozen();
            return destroy().catch((error: unknown) => {
              throw toOperatorFailure(error);
            });
          });
        },
      },
    ).catch((error: unknown) => {
      if (isOnRecord) this.#putOff(what, error);
      throw error;
    });
    if (!wasThere) await this.#recorded(row, { ...about, found: 'nothing' }, async () => undefined);
    await store.putDone(row.key, row.version, tokenSerial);
  }

  #refuseFrozen(kind: 'key' | 'token', subject: string): void {
    if (this.#options.freezes.isFrozen(kind, subject))
      throw new Failure('CONFLICT', `${kind} ${subject} is frozen`);
  }

  /** @throws what it failed of, until it is tried again */
  #awaitTurn(what: string): void {
    const last = this.#failed.get(what);
    if (last !== undefined && this.#options.clock.now() < last.until) throw last.error;
  }

  /** Longer after each failure. */
  #putOff(what: string, error: unknown): void {
    const restMs = Math.min(2 * (this.#failed.get(what)?.restMs ?? LOOK_MS), LONGEST_REST_MS);
    this.#failed.set(what, { error, restMs, until: this.#options.clock.now() + restMs });
  }

  /** Another key that was proven there since the last login; where none was, all that the catalog has there. */
  #othersOn(tokenSerial: string, { id }: KeyVersion): readonly Held[] {
    const { keys, catalog } = this.#options;
    const { proven } = keys.report(keys.tokenOf(tokenSerial)!);
    const others = catalog.all().flatMap((version) => {
      const object = version.objects.find((one) => one.tokenSerial === tokenSerial);
      return object === undefined || version.id === id || isGivenUp(version.state)
        ? []
        : [{ version, object }];
    });
    const known = others.find(({ version }) => proven.includes(version.id));
    return known === undefined ? others : [known];
  }

  /** @returns undefined when it is no longer what it was: it was taken back, or another broker is further */
  #bring(version: KeyVersion, state: KeyState, row: DestructionRow): Promise<KeyVersion | undefined> {
    return this.#recorded(row, { version: version.version, state }, async (note) => {
      const { catalog } = this.#options;
      // The log was waited for: a freeze, or who takes it back, may have come first.
      const isOpen = state !== 'destroying' || this.#mayBegin(version, row);
      const changed = isOpen ? await catalog.changeStates([version], state) : undefined;
      const now = changed?.[0] ?? catalog.find(version.name, version.version);
      if (now !== undefined) note({ settings: settingsOf(now) });
      return now;
    });
  }

  /** On record as when an operator does it: of the broker itself, for whoever wanted it. */
  #recorded<T>(
    row: DestructionRow,
    more: { readonly [name: string]: EntryValue },
    change: (note: Note) => Promise<T>,
  ): Promise<T> {
    return recordedOwnChange(this.#options.audit, 'Admin.DestroyKeyVersion', row, more, change);
  }
}

const idOf = ({ key, version }: Pick<DestructionRow, 'key' | 'version'>): string => `${key}#${version}`;

function isToEnd(version: KeyVersion | undefined): version is KeyVersion {
  return version?.state === 'destroy-scheduled' || version?.state === 'destroying';
}
