/** Lets a caller long-poll its keys' versions, states, public keys and activation times, to see changes early. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import { isKeyName } from '../../../policy/names/key-name.ts';
import { literalPrefix, prefixesOf } from '../../../policy/rule/pattern.ts';
import { SerialWork } from '../../base/serial-work.ts';
import type { Caller } from '../../identity/caller.ts';
import { sha256Text } from '../../keys/algorithms.ts';
import { everyObject, type KeyVersion, type PublishedKey, publishKey } from '../../keys/key-catalog.ts';
import { shownState } from '../../keys/key-hold.ts';
import { isPublished, isWithdrawn } from '../../keys/key-state.ts';
import { distinctPublicKeys } from '../../keys/public-keys.ts';
import type { Rotation } from '../../keys/rotation/rotation-state.ts';
import type { Call } from '../idempotency/call.ts';
import { acceptsProblem } from '../request-validation.ts';
import type { OperationParts, RecordAccess } from '../steps/operation.ts';
import type { Use } from '../use.ts';
import { mayConfirm } from './key-confirmation.ts';
import {
  candidateNames,
  ITEMS_PER_TURN,
  isOutsideNetworks,
  lookupIntent,
  namesProblem,
  operationsOn,
} from './usable-keys.ts';

/** The limit per response. Clients accept 4 MiB, which is also gRPC's default. */
const MAX_RESPONSE_BYTES = 4_000_000;
/** Upper bounds on the encoded size of a key without its name, a version, and a public key without its JWK. */
const OVERHEAD_BYTES = { key: 40, version: 140, publicKey: 50 };
/** The length of a SHA-256 in base64url. */
const CURSOR_LENGTH = 43;

interface WatchedVersion {
  readonly version: KeyVersion;
  /** Empty for symmetric keys. */
  readonly publicKeys: readonly PublishedKey[];
  /** True if the public keys must not be trusted. Only their `kid` is then sent. */
  readonly isWithdrawn: boolean;
  /** The planned activation time (RFC 3339). Empty after pre-activation, or if none is planned. */
  readonly usedFrom: string;
}

export interface WatchedKey {
  readonly name: string;
  /** The key's `rotation.needs`, or empty. */
  readonly needs: string;
  readonly mayConfirm: boolean;
  readonly versions: readonly [WatchedVersion, ...WatchedVersion[]];
}

interface KeyUpdates {
  readonly keys: readonly WatchedKey[];
  /** A digest of the keys' state. The same state gives the same cursor on any broker and after a restart. */
  readonly cursor: string;
  readonly leftOff: number;
}

export interface KeyWatchOptions extends OperationParts {
  readonly rotationOf: (key: string) => Pick<Rotation, 'version' | 'step' | 'dueAt' | 'isPaused'> | undefined;
}

interface WatchRequest {
  readonly cursor: string;
  readonly keys: readonly string[];
  readonly accepts?: readonly string[];
  readonly passive?: boolean;
}

interface Waiting {
  readonly watches: (key: string) => boolean;
  readonly wake: () => void;
}

/**
 * Queues no events: each caller reads the current state when it wakes, so a late request cannot miss a change. There
 * can be thousands of callers, so a change wakes only those that may use that key.
 */
export class KeyWatch {
  readonly #options: KeyWatchOptions;
  readonly #waiting = new Set<Waiting>();
  /** The same calls, by each key that they name, or else by the literal prefix of each pattern in their rules. */
  readonly #waitingByPrefix = new Map<string, Set<Waiting>>();
  readonly #turns = new SerialWork();

  constructor(options: KeyWatchOptions) {
    this.#options = options;
    options.catalog.follow((key) => {
      this.changed(key);
      if (key !== undefined) this.#wakeOtherNames(key);
    });
  }

  /** A compromise also withdraws the key pair under its other names. */
  #wakeOtherNames(key: string): void {
    const { catalog } = this.#options;
    const compromised = catalog.versions(key).filter(({ compromisedAt }) => compromisedAt !== '');
    const same = compromised.flatMap(distinctPublicKeys).flatMap((spki) => catalog.withPublicKey(spki));
    for (const { name } of same) {
      if (name !== key) this.changed(name);
    }
  }

  /** Shows a version as compromised if its key pair is compromised under another name, as the key status list does. */
  #asShown(version: KeyVersion): KeyVersion {
    if (isWithdrawn(version.state)) return version;
    if (this.#options.catalog.compromised.hasAny(everyObject(version))) {
      return { ...version, state: 'compromised' };
    }
    return version.hold === undefined ? version : { ...version, state: shownState(version) };
  }

  /** Call it when a key's versions or rotation plan may have changed. Omit `key` for all keys or a new policy. */
  changed(key?: string): void {
    if (key === undefined) {
      for (const { wake } of this.#waiting) wake();
      return;
    }
    for (const prefix of prefixesOf(key))
      for (const { watches, wake } of this.#waitingByPrefix.get(prefix) ?? []) if (watches(key)) wake();
  }

  /**
   * Returns the caller's usable keys once their state differs from `cursor`, or no keys when the call times out. It
   * reveals nothing about other keys. An empty `asked.keys` watches all usable keys.
   */
  news(caller: Caller, call: Call, asked: WatchRequest): Promise<KeyUpdates> {
    return this.#options.useKey(caller, call, {
      intent: lookupIntent('watch-keys'),
      problem: () => watchProblem(asked) ?? acceptsProblem(asked.accepts ?? []),
      answer: (use, access) => this.#waitForNews(use, access, asked),
    });
  }

  async #waitForNews(use: Use, access: RecordAccess, asked: WatchRequest): Promise<KeyUpdates> {
    const { caller, call } = use;
    const { accepts = [], passive = false } = asked;
    for (let isFirst = true; ; isFirst = false) {
      await this.#fillCaches(caller, asked.keys);
      // Runs after each wait, so that a caller that was frozen meanwhile gets no more updates.
      access.revalidate(use);
      // Nothing is awaited between the snapshot and `#waitForChange`, so no change is missed.
      const news = this.#snapshot(caller, asked.keys);
      const isOver = call.aborted || performance.now() >= call.answerBy;
      if (news.cursor !== asked.cursor || isOver) return this.#answer(caller, call, asked, news);
      // The cursor proves that the caller knows the current state, even if this call never returns.
      if (isFirst && !passive) this.#recordConsumer(caller, news, accepts, true);
      await this.#waitForChange(caller, call, asked.keys);
      await this.#yieldTurn();
    }
  }

  #answer(caller: Caller, call: Call, asked: WatchRequest, news: KeyUpdates): KeyUpdates {
    const { cursor, accepts = [], passive = false } = asked;
    if (!call.aborted && !passive) this.#recordConsumer(caller, news, accepts, cursor !== '');
    return news.cursor === cursor ? { ...news, keys: [], leftOff: 0 } : news;
  }

  #recordConsumer(
    caller: Caller,
    { keys }: KeyUpdates,
    accepts: readonly string[],
    hasCursor: boolean,
  ): void {
    if (isOutsideNetworks(this.#options, caller)) return;
    const { consumers } = this.#options;
    for (const { name, versions } of keys) {
      const { version, publicKeys } = versions.at(-1)!;
      const method = publicKeys.length > 0 ? 'looked' : 'recordKeyFetch';
      consumers[method](caller.identity.spiffeId.id, caller, name, version.version, accepts);
      consumers.watches(caller.identity.spiffeId.id, caller, name, hasCursor);
    }
  }

  /** Resolves when a watched key may have changed, or when the call is cancelled or times out. */
  #waitForChange(caller: Caller, call: Call, named: readonly string[]): Promise<void> {
    const { policy } = this.#options;
    const prefixes =
      named.length > 0 ? named : policy().keyPatterns(caller.identity.spiffeId.id).map(literalPrefix);
    const watches = (key: string): boolean => {
      if (named.length > 0 && !named.includes(key)) return false;
      return this.#isUsable(caller, key);
    };
    return new Promise((resolve) => {
      const done = (): void => {
        this.#waiting.delete(waiting);
        for (const prefix of prefixes) {
          const group = this.#waitingByPrefix.get(prefix);
          group?.delete(waiting);
          if (group?.size === 0) this.#waitingByPrefix.delete(prefix);
        }
        call.removeEventListener('abort', done);
        clearTimeout(timer);
        resolve();
      };
      const timer = setTimeout(done, Math.max(1, Math.ceil(call.answerBy - performance.now())));
      const waiting = { watches, wake: done };
      this.#waiting.add(waiting);
      for (const prefix of prefixes) {
        const group = this.#waitingByPrefix.get(prefix) ?? new Set();
        this.#waitingByPrefix.set(prefix, group.add(waiting));
      }
      call.addEventListener('abort', done);
    });
  }

  /** Thousands of watchers can wake at once. Runs one per event loop turn, so that other requests are not starved. */
  #yieldTurn(): Promise<void> {
    return this.#turns.enqueue(() => nextTurn());
  }

  #isUsable(caller: Caller, name: string): boolean {
    const { catalog, policy } = this.#options;
    return operationsOn(policy(), catalog, caller, name).length > 0;
  }

  /** Evaluates rules and parses public keys over several turns, so that `#snapshot` finds both in their caches. */
  async #fillCaches(caller: Caller, named: readonly string[]): Promise<void> {
    const { catalog, policy } = this.#options;
    let items = 0;
    for (const name of candidateNames(policy(), catalog, caller, named)) {
      if (++items % ITEMS_PER_TURN === 0) await this.#yieldTurn();
      if (!this.#isUsable(caller, name)) continue;
      for (const version of catalog.versions(name)) {
        if (encodedSizes.has(version)) continue;
        if (++items % ITEMS_PER_TURN === 0) await this.#yieldTurn();
        encodedSizeOf(version);
      }
    }
  }

  #usedFrom({ name, version, state }: KeyVersion): string {
    if (state !== 'pre-activation') return '';
    const rotation = this.#options.rotationOf(name);
    if (rotation?.version !== version) return '';
    if (rotation.step !== 'activate' || rotation.isPaused) return '';
    return new Date(rotation.dueAt).toISOString();
  }

  #snapshot(caller: Caller, named: readonly string[]): KeyUpdates {
    const { catalog, policy } = this.#options;
    const keys: WatchedKey[] = [];
    let bytesLeft = MAX_RESPONSE_BYTES;
    let leftOff = 0;
    for (const name of candidateNames(policy(), catalog, caller, named)) {
      if (!this.#isUsable(caller, name)) continue;
      const versions = catalog.versions(name).map((version) => this.#asShown(version));
      const [first, ...others] = versions;
      if (first === undefined) continue;
      bytesLeft -= OVERHEAD_BYTES.key + name.length;
      for (const version of versions) bytesLeft -= encodedSizeOf(version);
      const watched = (version: KeyVersion): WatchedVersion => ({
        version,
        publicKeys: publishedKeysOf(version),
        isWithdrawn: !isPublished(version),
        usedFrom: this.#usedFrom(version),
      });
      const needs = policy().keyTerms(name)?.rotation.needs ?? '';
      const settings = { needs, mayConfirm: needs !== '' && mayConfirm(policy(), caller, name) };
      if (bytesLeft < 0 && keys.length > 0) leftOff++;
      else keys.push({ name, ...settings, versions: [watched(first), ...others.map(watched)] });
    }
    return { keys, cursor: cursorOf(keys, leftOff), leftOff };
  }
}

function watchProblem({ cursor, keys }: WatchRequest): string | undefined {
  const problem = namesProblem(keys);
  if (problem !== undefined) return problem;
  if (!keys.every((name) => isKeyName(name))) return 'a key name is malformed';
  return cursor === '' || cursor.length === CURSOR_LENGTH
    ? undefined
    : 'cursor is not from an earlier response';
}

function cursorOf(keys: readonly WatchedKey[], leftOff: number): string {
  const versions = keys.flatMap((key) =>
    key.versions.map(({ version, publicKeys, usedFrom }) => [
      version.id,
      version.state,
      usedFrom,
      // Added only if set, because members of two releases must compute the same cursor.
      ...(key.needs === '' ? [] : [key.needs, key.mayConfirm]),
      ...publicKeys.map(({ kid }) => kid),
    ]),
  );
  return sha256Text(Buffer.from(JSON.stringify([leftOff, versions])));
}

/** Version objects are immutable, so these caches need no invalidation. */
const encodedSizes = new WeakMap<KeyVersion, number>();
const publishedKeys = new WeakMap<KeyVersion, readonly PublishedKey[]>();

export function publishedKeysOf(version: KeyVersion): readonly PublishedKey[] {
  let keys = publishedKeys.get(version);
  if (keys === undefined) {
    keys = distinctPublicKeys(version).map((spki) => publishKey(spki, version.algorithms));
    publishedKeys.set(version, keys);
  }
  return keys;
}

/** Returns an upper bound on the bytes that the version adds to a response. */
function encodedSizeOf(version: KeyVersion): number {
  const known = encodedSizes.get(version);
  if (known !== undefined) return known;
  let bytes = OVERHEAD_BYTES.version;
  for (const { jwk } of publishedKeysOf(version)) {
    bytes += OVERHEAD_BYTES.publicKey;
    if (isPublished(version)) bytes += JSON.stringify(jwk).length;
  }
  encodedSizes.set(version, bytes);
  return bytes;
}
