/** Keeps this broker's token bindings consistent with the replicated catalog, and queries peers about their tokens. */

import { z } from 'zod';
import { AdapterError } from '../../../hsm-adapters/adapter.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { CallOf } from '../../state/cluster/call.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { KeyRows } from '../../state/tables/key-rows.ts';
import { keysNamedIn } from '../catalog-rows.ts';
import type { EncryptionCounter } from '../gcm-limits.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { isDestroyedOrDestroying, isInService } from '../key-state.ts';
import { ObjectClaims } from '../object-claims.ts';
import type { PendingReservations } from '../pending-reservations.ts';
import { isLost, type OtherBrokers } from '../replicas.ts';
import { isLoggedIn, type TokenKeys } from '../token-keys.ts';
import { brokersWith } from '../tokens/cluster/token-reports.ts';
import { PeerQueries } from './peer-queries.ts';

interface SharedKeysOptions {
  readonly cluster: Cluster;
  readonly store: StateStore;
  /** Must already follow the cluster, so that it applies each change before this class is notified. */
  readonly catalog: KeyCatalog;
  readonly keys: TokenKeys;
  readonly encryptions: EncryptionCounter;
  readonly pendingReservations: PendingReservations | undefined;
  /** Called after another broker changed this key's versions and the local self-tests have finished. */
  readonly onProven: (key: string) => void;
  readonly isAutoReplaced: (key: string) => boolean;
}

const VERSION_STATUS = {
  name: 'holds',
  words: 'whether its tokens have the version',
  query: z.object({ name: z.string(), version: z.number() }),
  answer: z.object({ isProven: z.boolean(), isLost: z.boolean(), usesKey: z.boolean() }),
};
const HAS_TOKEN = {
  name: 'reaches',
  words: 'whether it has that token',
  query: z.string(),
  answer: z.boolean(),
};

/** Longer than the time for which a crashed broker still counts as live. */
const ANSWER_MS = 8000;
const BEST_EFFORT_MS = 2000;
/** Self-test retry delays. A new object reaches the members of a network HSM one at a time. */
const RETEST_DELAYS_MS = [1000, 5000, 25_000];
const SUCCESSOR_MS = 5000;

export class SharedKeys implements OtherBrokers, Disposable {
  readonly claims: ObjectClaims;
  readonly peerQueries: PeerQueries;
  readonly #options: SharedKeysOptions;
  readonly #opened = new DisposableStack();
  readonly #timers = new Set<NodeJS.Timeout>();

  constructor(options: SharedKeysOptions) {
    const { cluster, catalog, keys, encryptions } = options;
    this.#options = options;
    this.claims = new ObjectClaims(options.store, cluster);
    this.peerQueries = this.#opened.use(new PeerQueries(cluster));
    this.peerQueries.answer(VERSION_STATUS, ({ name, version }) => this.#versionStatus(name, version));
    this.peerQueries.answer(HAS_TOKEN, (serial) => keys.tokenOf(serial) !== undefined);
    encryptions.share(cluster, options.pendingReservations);
    catalog.follow((key) => this.#expectEncryptions(key));
    // Also reserve encryption blocks when the database returns. A broker that started without it has only local ones.
    let wasInTouch = false;
    const watching = cluster.watch(() => {
      if (!wasInTouch && cluster.writeBlockedReason === undefined) this.#expectEncryptions(undefined);
      wasInTouch = cluster.writeBlockedReason === undefined;
      if (wasInTouch) void encryptions.sendPending();
    });
    this.#opened.use(watching);
    this.#opened.use(cluster.follow(KeyRows, (calls) => this.#follow(calls)));
  }

  /** @throws Failure STATE_UNAVAILABLE */
  catchUp(): Promise<void> {
    return this.#options.cluster.catchUp();
  }

  /** An absent member may have created the same version. @throws Failure STATE_UNAVAILABLE */
  requireNoneAbsent(): void {
    const { hold } = this.#options.cluster;
    if (hold !== undefined) throw hold;
  }

  /**
   * Adds a version to the catalog before binding it, because another broker may be creating a different key with the
   * same number. @throws before adding it: AdapterError if the self-test fails; Failure CONFLICT if that broker won;
   * STATE_UNAVAILABLE
   * @param follows the version that must still be the key's newest, or 0 for a new key
   */
  async adopt(version: KeyVersion, follows?: number, recheck?: () => void): Promise<KeyVersion> {
    const { catalog, keys } = this.#options;
    for (const object of version.objects) {
      const token = keys.tokenOf(object.tokenSerial);
      if (token === undefined) throw new Error(`token ${object.tokenSerial} is not configured`);
      const { finding } = await keys.examine(token, version, object);
      if (finding !== undefined)
        throw new AdapterError('KEY_UNUSABLE', `${version.id} on ${token.name}: ${finding}`, {
          performed: 'no',
        });
    }
    if (follows !== undefined) await this.#requireNewest(version.name, follows);
    recheck?.();
    try {
      await catalog.add(version);
    } catch (cause) {
      // If another broker's record won, the store applied it before it rejected ours.
      if (!(cause instanceof Failure)) await catalog.reload(version.name);
      if (!(cause instanceof Failure) && catalog.find(version.name, version.version) !== undefined) {
        throw new Failure('CONFLICT', `${version.id} was created at another broker at the same time`, {
          because: 'changed-concurrently',
          cause,
        });
      }
      if (!(cause instanceof Failure) || cause.performed !== 'unknown') throw cause;
      throw new Failure(
        cause.reason,
        `cannot tell whether ${version.id} was created until the database is back: its objects stay on their tokens, with CKA_ID ${version.objects[0]?.ckaId}`,
        { performed: 'unknown', cause },
      );
    }
    // Give peers time to bind the version: the caller may use it at any broker as soon as this returns.
    await Promise.allSettled([keys.bindIfMissing(version), this.#ask(version, BEST_EFFORT_MS)]);
    return version;
  }

  /** @throws Failure CONFLICT if a broker that uses the key has not verified `next`; STATE_UNAVAILABLE */
  async requireEverywhere(next: KeyVersion): Promise<void> {
    // With no active version, as after a compromise, a broker that lacks the successor must not block its activation.
    if (this.#options.catalog.find(next.name, 0) === undefined) return;
    const answers = [...(await this.#ask(next, ANSWER_MS))];
    const lacking = answers.filter(([, { isProven, usesKey }]) => usesKey && !isProven);
    if (lacking.length > 0) {
      throw new Failure(
        'CONFLICT',
        `${next.id} is not activated: broker ${lacking.map(([origin]) => origin).join(', ')} uses the key, but none of its tokens has verified this version`,
        { because: 'token-state' },
      );
    }
  }

  /** @throws Failure CONFLICT if a live peer still has a token for the key; STATE_UNAVAILABLE */
  async requireLost(name: string): Promise<void> {
    for (const version of this.#options.catalog.versions(name).filter(({ state }) => isInService(state))) {
      for (const [origin, answer] of await this.#ask(version, ANSWER_MS)) {
        if (!answer.isLost) {
          throw new Failure('CONFLICT', `${version.id} is not lost: broker ${origin} has a token for it`, {
            because: 'token-state',
          });
        }
      }
    }
  }

  /** @throws Failure CONFLICT if a live peer still has the token; STATE_UNAVAILABLE */
  async requireGone(serial: string): Promise<void> {
    for (const [origin, has] of await this.peerQueries.query(HAS_TOKEN, serial, {
      of: 'live',
      limitMs: ANSWER_MS,
    })) {
      if (has) {
        throw new Failure('CONFLICT', `broker ${origin} has a token with that serial: it is not gone`, {
          because: 'token-state',
        });
      }
    }
  }

  peersWith(serial: string): number {
    return brokersWith(serial, this.#options.cluster.peers()).length;
  }

  [Symbol.dispose](): void {
    this.#opened.dispose();
    for (const timer of this.#timers) clearTimeout(timer);
  }

  /** The store rejects only an equal number, and one broker may have skipped the number of the other's new object. */
  async #requireNewest(name: string, expected: number): Promise<void> {
    await this.catchUp();
    const newest = this.#options.catalog.versions(name).at(-1);
    if (newest !== undefined && newest.version !== expected) {
      throw new Failure('CONFLICT', `${newest.id} was created at another broker at the same time`, {
        because: 'changed-concurrently',
      });
    }
  }

  #ask({ name, version }: KeyVersion, limitMs: number) {
    return this.peerQueries.query(VERSION_STATUS, { name, version }, { of: 'live', limitMs });
  }

  async #versionStatus(name: string, number: number): Promise<z.infer<typeof VERSION_STATUS.answer>> {
    const { catalog, keys } = this.#options;
    const version = catalog.find(name, number);
    if (version === undefined) throw new Error('the version is not in its catalog');
    await this.#retestFailed(version);
    await keys.test(version);
    const inUse = catalog.find(name, 0);
    if (inUse !== undefined) await keys.test(inUse);
    const isProven = ({ id }: KeyVersion): boolean =>
      keys.bindings(id).some(({ token }) => isLoggedIn(token));
    return {
      isProven: isProven(version),
      isLost: isLost(version, keys),
      usesKey: inUse !== undefined && isProven(inUse),
    };
  }

  #follow(calls: readonly CallOf<KeyRows>[]): void {
    const { catalog, keys, onProven, isAutoReplaced: isReplacedAtOnce } = this.#options;
    // No calls means that any key may have changed: after an upgrade, or after this listener fell behind.
    if (calls.length === 0) {
      this.#forgetDestroyed(catalog.all());
      keys.testInBackground();
    }
    for (const name of keysNamedIn(calls)) {
      const versions = catalog.versions(name);
      this.#forgetDestroyed(versions);
      const proofs = versions.map((one) => keys.bindIfMissing(one));
      void Promise.allSettled(proofs).then(() => this.#opened.disposed || onProven(name));
    }
    for (const { method, parameters } of calls) {
      if (method === 'insert') this.#scheduleRetest(parameters[0], RETEST_DELAYS_MS);
      if (method !== 'restrict' || !parameters[2].startsWith('compromised')) continue;
      const [name] = parameters;
      // Match the broker that received the compromise report: tell workloads to retry while the successor is created.
      if (catalog.find(name, 0) === undefined && isReplacedAtOnce(name))
        this.#after(SUCCESSOR_MS, catalog.awaitNext(name));
    }
  }

  #forgetDestroyed(versions: readonly KeyVersion[]): void {
    for (const one of versions) if (isDestroyedOrDestroying(one.state)) this.#options.keys.forget(one);
  }

  async #retestFailed(version: KeyVersion): Promise<void> {
    const { keys } = this.#options;
    for (const object of version.objects) {
      const token = keys.tokenOf(object.tokenSerial);
      if (token !== undefined && keys.isRefuted(token, version.id)) await keys.selfTestNow(version, object);
    }
  }

  #scheduleRetest(made: Pick<KeyVersion, 'name' | 'version'>, [afterMs, ...later]: readonly number[]): void {
    if (afterMs === undefined) return;
    this.#after(afterMs, () => {
      const version = this.#options.catalog.find(made.name, made.version);
      if (version === undefined || isDestroyedOrDestroying(version.state)) return;
      void Promise.allSettled([this.#retestFailed(version)]).then(() => this.#scheduleRetest(version, later));
    });
  }

  #after(milliseconds: number, run: () => void): void {
    if (this.#opened.disposed) return;
    const timer = setTimeout(() => {
      this.#timers.delete(timer);
      run();
    }, milliseconds);
    this.#timers.add(timer.unref());
  }

  #expectEncryptions(key: string | undefined): void {
    const { catalog, encryptions } = this.#options;
    for (const one of key === undefined ? catalog.all() : catalog.versions(key))
      if (one.spec.type === 'aes' && !one.decryptOnly && isInService(one.state))
        encryptions.expect(one.name, one.version);
  }
}
