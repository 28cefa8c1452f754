/** What a caller is told of its keys before they change: their versions, with states, public halves and when they are used. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { PolicySet } from '../../../policy/decision.ts';
import { isKeyName, isReservedKeyName } from '../../../policy/names/key-name.ts';
import { RecentMemo } from '../../../policy/names/recent-memo.ts';
import { PURPOSE_OF } from '../../../policy/operations.ts';
import type { Caller } from '../../identity/caller.ts';
import { actsFor } from '../../identity/caller-facts.ts';
import { sha256Text } from '../../keys/algorithms.ts';
import type { KeyConsumers } from '../../keys/consumers/key-consumers.ts';
import { type KeyCatalog, type KeyVersion, type PublishedKey, publishKey } from '../../keys/key-catalog.ts';
import { isWithdrawn } from '../../keys/key-state.ts';
import { distinctPublicKeys } from '../../keys/public-keys.ts';
import type { Rotation } from '../../keys/rotation/step.ts';
import type { Call } from '../idempotency/call.ts';
import { acceptsProblem } from '../request-form.ts';
import type { Steps } from '../steps.ts';

/** Of one answer: about a megabyte and a half where all are large. */
const MOST_VERSIONS = 2_000;
const MOST_NAMES = 100;
/** Whose keys are remembered: about as many as have connections. */
const WORKLOADS = 4_096;
/** Base64url of a SHA-256. */
const CURSOR_LENGTH = 43;

interface WatchedVersion {
  readonly version: KeyVersion;
  /** None of secret keys. */
  readonly publicKeys: readonly PublishedKey[];
  /** Nobody is to believe them any more: they are known by their `kid` alone. */
  readonly isWithdrawn: boolean;
  /** RFC 3339; empty: it is used, was, or nobody has planned it. */
  readonly usedFrom: string;
}

export interface WatchedKey {
  readonly name: string;
  readonly versions: readonly [WatchedVersion, ...WatchedVersion[]];
}

interface KeyNews {
  readonly keys: readonly WatchedKey[];
  /** Of what the keys are: the same again for the same, from any broker and after each restart. */
  readonly cursor: string;
  readonly leftOff: number;
}

export interface KeyWatchOptions {
  readonly steps: Steps;
  readonly policy: () => PolicySet;
  readonly catalog: KeyCatalog;
  readonly consumers: KeyConsumers;
  readonly rotations: () => readonly Pick<Rotation, 'key' | 'version' | 'step' | 'dueAt' | 'isPaused'>[];
}

interface Waiting {
  /** Of the keys that it watches. */
  readonly names: readonly string[];
  readonly wake: () => void;
}

/**
 * Owns who waits for news, and nothing of what they are told: that is looked up whenever something may have changed, so that
 * nobody can miss a change by asking late. There may be thousands, and many keys: a change wakes those alone who may use the key.
 */
export class KeyWatch {
  readonly #options: KeyWatchOptions;
  readonly #waiting = new Set<Waiting>();
  /** Names of keys by SPIFFE ID and subject, under this policy and of these keys. */
  #usable = new RecentMemo<readonly string[]>(WORKLOADS);
  #policy: PolicySet | undefined;
  #names: ReadonlySet<string> = new Set();
  #turns: Promise<void> = Promise.resolve();

  constructor(options: KeyWatchOptions) {
    this.#options = options;
    options.catalog.follow((key) => this.changed(key));
  }

  /** What there is of this key, or is planned for it, may be something else now. Undefined: all keys, or the policy. */
  changed(key?: string): void {
    const isAny = key === undefined || !this.#names.has(key);
    if (isAny) {
      this.#names = new Set(this.#options.catalog.names());
      this.#usable = new RecentMemo(WORKLOADS);
    }
    for (const { names, wake } of [...this.#waiting]) if (isAny || names.includes(key)) wake();
  }

  /**
   * Of the keys that the caller may use, and nothing of others, not even whether there are any. Resolves at once when they are
   * others than `cursor` tells, otherwise when they become so or the call's time is over: then there is nothing new.
   *
   * @param asked `keys`: names; none: all that the caller may use
   */
  news(
    caller: Caller,
    call: Call,
    asked: {
      readonly cursor: string;
      readonly keys: readonly string[];
      readonly accepts?: readonly string[];
    },
  ): Promise<KeyNews> {
    const { accepts = [] } = asked;
    const { steps } = this.#options;
    return steps.recorded(async () => {
      for (let isFirst = true; ; isFirst = false) {
        const use = steps.use(caller, call, {
          operation: 'verify',
          recordedAs: 'watch-keys',
          request: { key: '', algorithm: '' },
          content: 'none',
          bytes: 0,
        });
        // After each wait: who was frozen meanwhile hears nothing more.
        steps.wellFormed(use, () => objection(asked) ?? acceptsProblem(accepts));
        const names = this.#namesFor(caller, asked.keys);
        const news = this.#look(names);
        const isNew = news.cursor !== asked.cursor;
        if (isNew || call.aborted || performance.now() >= call.answerBy) {
          if (!call.aborted) this.#told(caller, news, accepts, asked.cursor !== '');
          return isNew ? news : { ...news, keys: [], leftOff: 0 };
        }
        // Its cursor shows that it knows all this, even if it never gets an answer here.
        if (isFirst) this.#told(caller, news, accepts, true);
        await this.#change(call, names);
        await this.#ownTurn();
      }
    });
  }

  #told(caller: Caller, { keys }: KeyNews, accepts: readonly string[], hasCursor: boolean): void {
    const { consumers } = this.#options;
    for (const { name, versions } of keys) {
      const { version, publicKeys } = versions.at(-1)!;
      const tell = publicKeys.length > 0 ? 'looked' : 'toldOf';
      consumers[tell](caller.identity.spiffeId.id, caller, name, version.version, accepts);
      consumers.watches(caller.identity.spiffeId.id, caller, name, hasCursor);
    }
  }

  /** Resolves when something of these keys may have changed, the caller has gone, or its time is over. */
  #change(call: Call, names: readonly string[]): Promise<void> {
    return new Promise((resolve) => {
      const done = (): void => {
        this.#waiting.delete(waiting);
        call.removeEventListener('abort', done);
        clearTimeout(timer);
        resolve();
      };
      const timer = setTimeout(done, Math.max(1, Math.ceil(call.answerBy - performance.now())));
      const waiting = { names, wake: done };
      this.#waiting.add(waiting);
      call.addEventListener('abort', done);
    });
  }

  /** Thousands are woken together. They look one after the other, with everybody's requests in between. */
  #ownTurn(): Promise<void> {
    this.#turns = this.#turns.then(() => nextTurn());
    return this.#turns;
  }

  /** Of all that are asked about, those that exist and may be used: the others are told apart by nothing, time included. */
  #namesFor({ identity }: Caller, asked: readonly string[]): readonly string[] {
    const { catalog, policy } = this.#options;
    const set = policy();
    if (set !== this.#policy) this.#usable = new RecentMemo(WORKLOADS);
    this.#policy = set;
    const [spiffeId, subject] = [identity.spiffeId.id, actsFor(identity)];
    const who = `${spiffeId} ${subject ?? ''}`;
    let names = this.#usable.get(who);
    if (names === undefined) {
      names = catalog.names().filter((name) => {
        const purpose = isReservedKeyName(name) ? undefined : catalog.versions(name)[0]?.purpose;
        if (purpose === undefined) return false;
        return set
          .usableOperations(spiffeId, name, subject)
          .some((operation) => PURPOSE_OF[operation] === purpose);
      });
      this.#usable.set(who, names);
    }
    return asked.length === 0 ? names : names.filter((name) => asked.includes(name));
  }

  #look(names: readonly string[]): KeyNews {
    const { catalog, rotations } = this.#options;
    let planned: ReadonlyMap<string, string> | undefined;
    const usedFrom = ({ id, state }: KeyVersion): string => {
      if (state !== 'pre-activation') return '';
      planned ??= new Map(
        rotations()
          .filter(({ step, isPaused }) => step === 'activate' && !isPaused)
          .map(({ key, version, dueAt }) => [`${key}#${version}`, new Date(dueAt).toISOString()]),
      );
      return planned.get(id) ?? '';
    };
    const keys: WatchedKey[] = [];
    let versionsLeft = MOST_VERSIONS;
    let leftOff = 0;
    for (const name of names) {
      const [first, ...others] = catalog.versions(name);
      if (first === undefined) continue;
      versionsLeft -= 1 + others.length;
      const watched = (version: KeyVersion): WatchedVersion => ({
        version,
        publicKeys: publishedKeysOf(version),
        isWithdrawn: isWithdrawn(version.state),
        usedFrom: usedFrom(version),
      });
      if (versionsLeft < 0 && keys.length > 0) leftOff++;
      else keys.push({ name, versions: [watched(first), ...others.map(watched)] });
    }
    return { keys, cursor: cursorOf(keys, leftOff), leftOff };
  }
}

function objection({
  cursor,
  keys,
}: {
  readonly cursor: string;
  readonly keys: readonly string[];
}): string | undefined {
  if (keys.length > MOST_NAMES) return `at most ${MOST_NAMES} keys can be named`;
  if (!keys.every((name) => isKeyName(name))) return 'a key name is malformed';
  return cursor === '' || cursor.length === CURSOR_LENGTH ? undefined : 'cursor is none of an answer before';
}

function cursorOf(keys: readonly WatchedKey[], leftOff: number): string {
  const versions = keys.flatMap((key) =>
    key.versions.map(({ version, publicKeys, usedFrom }) => [
      version.id,
      version.state,
      usedFrom,
      ...publicKeys.map(({ kid }) => kid),
    ]),
  );
  return sha256Text(Buffer.from(JSON.stringify([leftOff, versions])));
}

/** Versions never change: what has changed is another object. */
const publishedKeys = new WeakMap<KeyVersion, readonly PublishedKey[]>();

export function publishedKeysOf(version: KeyVersion): readonly PublishedKey[] {
  let keys = publishedKeys.get(version);
  if (keys === undefined) {
    keys = distinctPublicKeys(version).map((spki) => publishKey(spki, version.algorithms));
    publishedKeys.set(version, keys);
  }
  return keys;
}
