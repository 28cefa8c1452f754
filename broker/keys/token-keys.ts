/** The keys of the catalog as they are on the tokens: found and proven again after every login. */

import { isDeepStrictEqual } from 'node:util';
import {
  AdapterError,
  isServing,
  type PermittedAlgorithms,
  type TokenAdapter,
} from '../../hsm-adapters/adapter.ts';
import type { AuditLog } from '../audit/entry/entry.ts';
import type { Log } from '../common/telemetry/log.ts';
import { type Examined, examineObject, recordProof } from './examine-object.ts';
import type { EncryptionCounter } from './gcm-uses.ts';
import type { KeyCatalog, KeyVersion, TokenObject } from './key-catalog.ts';
import { isGivenUp } from './key-state.ts';
import { Regions } from './regions/regions.ts';

/** A key version on one token, proven there since the last login. */
export interface Binding {
  readonly token: TokenAdapter;
  readonly object: number;
  /** What the object itself leaves of its algorithms; undefined: all. */
  readonly permitted: PermittedAlgorithms | undefined;
}

/** Whether it answers the broker's own requests (proofs, checkpoints): a drained one does. */
export function isLoggedIn(token: TokenAdapter): boolean {
  return isServing(token) || token.state === 'draining';
}

interface TokenKeysState {
  /** Login that the references belong to. */
  generation: number;
  /** Serialises binding: a newer login waits for the older one to notice. */
  work: Promise<void>;
  /** Rounds of `proveAll` that have not ended. */
  rounds: number;
  readonly refs: Map<string, Omit<Binding, 'token'>>;
  readonly unusable: Map<string, string>;
  /** Of the unusable, those whose proof failed for the token's trouble, not for what was found. */
  readonly unproven: Set<string>;
  /** The one with which the last round of `proveAgain` ended: the next begins behind it. */
  endedWith: string | undefined;
}

interface TokenKeysOptions {
  readonly tokens: readonly TokenAdapter[];
  readonly catalog: KeyCatalog;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly origin: string;
  readonly encryptions: EncryptionCounter;
  readonly log: Log;
  /** After every change of what is usable. */
  readonly onChange: () => void;
}

/** How often `proveAgain` is worth its while. */
export const PROVE_AGAIN_MS = 5000;
let nextRound = 1;

/**
 * Which key is proven on which token. After every login each object is found again, its attributes compared with
 * what the catalog says, and the key proven by use: labels and handles prove nothing. Until then
 * the key is not usable there.
 */
export class TokenKeys {
  /** Set once there is a policy: the new broker of an upgrade proves its keys before that. */
  regions = new Regions();
  readonly #options: TokenKeysOptions;
  readonly #states = new Map<TokenAdapter, TokenKeysState>();
  /** What each value of `refs` was proven to be: the catalog does not have a version while it is being adopted. */
  readonly #provenAs = new WeakMap<object, readonly [KeyVersion, TokenObject]>();
  #bindings = new Map<string, readonly Binding[]>();

  constructor(options: TokenKeysOptions) {
    this.#options = options;
    for (const token of options.tokens) this.addToken(token);
  }

  /** One that has been added to `tokens`. */
  addToken(token: TokenAdapter): void {
    this.#states.set(token, {
      generation: -1,
      work: Promise.resolve(),
      rounds: 0,
      refs: new Map(),
      unusable: new Map(),
      unproven: new Set(),
      endedWith: undefined,
    });
    token.watch((changed) => this.#changed(changed));
    this.#changed(token);
  }

  /** One that has been taken out of `tokens`: nothing is bound to it any more. */
  removeToken(token: TokenAdapter): void {
    // Ends the proofs that are under way.
    this.#states.get(token)!.generation = -1;
    this.#states.delete(token);
    this.#rebuild();
  }

  get tokens(): readonly TokenAdapter[] {
    return this.#options.tokens;
  }

  /** Proven bindings of a key version, whatever their token's state. */
  bindings(keyId: string): readonly Binding[] {
    return this.#bindings.get(keyId) ?? [];
  }

  /** The configured token that an operator means by this serial, also while it is away. */
  tokenOf(serial: string): TokenAdapter | undefined {
    return this.#options.tokens.find((token) => token.knownSerial === serial);
  }

  /** `name#version` of keys proven on this token, and of those that should be and are not, with the reason. */
  report(token: TokenAdapter): {
    readonly proven: readonly string[];
    readonly unusable: ReadonlyMap<string, string>;
  } {
    const state = this.#states.get(token);
    return {
      // When it is asked for: who looks up the reason of each of 10,000 keys would copy 10,000 names each time.
      get proven() {
        return state === undefined ? [] : [...state.refs.keys()];
      },
      unusable: state?.unusable ?? new Map(),
    };
  }

  /**
   * Another try for keys whose proof a token's passing trouble ended: otherwise they would be out until its next login.
   * One that fails for the same leaves the rest of its token for the next time, which begins with those.
   */
  proveAgain(): void {
    for (const [token, state] of this.#states) {
      if (state.unproven.size === 0 || !isServing(token)) continue;
      const { generation } = state;
      state.work = state.work.then(async () => {
        const versions = this.#options.catalog.all().filter(({ id }) => state.unproven.has(id));
        const behind = versions.findIndex(({ id }) => id === state.endedWith) + 1;
        for (const version of [...versions.slice(behind), ...versions.slice(0, behind)]) {
          if (state.generation !== generation || token.loginGeneration !== generation) return;
          const object = version.objects.find(({ tokenSerial }) => tokenSerial === token.info?.serial);
          if (object === undefined || !state.unproven.has(version.id)) continue;
          await this.#bindOne(token, state, version, object);
          this.#rebuild();
          if (!state.unproven.has(version.id)) continue;
          state.endedWith = version.id;
          return;
        }
      });
    }
  }

  /** Finds and proves every key of a token that is logged into. One that is proven already is used meanwhile. */
  proveAll(token: TokenAdapter): Promise<void> {
    const state = this.#states.get(token);
    if (state === undefined) return Promise.resolve();
    const { generation } = state;
    state.rounds++;
    state.work = state.work.then(() => this.#bindAll(token, state, generation)).finally(() => state.rounds--);
    return state.work;
  }

  /**
   * Proves the keys that are in use on `token` in one of its workers, each under the reference that it has, on record.
   *
   * @param has references that need no proof; each one that is proven is added
   * @returns what is wrong with the first key that fails
   */
  async proveIn(token: TokenAdapter, worker: TokenAdapter, has: Set<number>): Promise<string | undefined> {
    const refs = this.#states.get(token)?.refs;
    const round = nextRound++;
    for (const [key, bound] of [...(refs ?? [])]) {
      if (has.has(bound.object)) continue;
      if (!isLoggedIn(worker)) return worker.advice ?? 'it was stopped';
      const [version, object] = this.#provenAs.get(bound)!;
      const examined = await examineObject(worker, version, object, this.#options, round, bound.object);
      const finding =
        examined.finding !== undefined || isDeepStrictEqual(examined.bound, bound)
          ? examined.finding
          : 'it permits other mechanisms than before';
      await recordProof(worker, version, finding, this.#options);
      if (finding === undefined) has.add(bound.object);
      // Unless it was destroyed meanwhile.
      else if (refs?.has(key) === true) return `${key}: ${finding}`;
    }
    return undefined;
  }

  isProving(token: TokenAdapter): boolean {
    return (this.#states.get(token)?.rounds ?? 0) > 0;
  }

  /** Finds and proves one object of the catalog now, whatever was known of it. False also where its token does not answer. */
  async proveNow(version: KeyVersion, object: TokenObject): Promise<boolean> {
    const token = this.tokenOf(object.tokenSerial);
    if (token === undefined || !isLoggedIn(token)) return false;
    const isProven = await this.#bindOne(token, this.#states.get(token)!, version, object);
    this.#rebuild();
    return isProven;
  }

  /** Checks and proves an object that the catalog does not have, on record, and leaves it unused. */
  async examine(token: TokenAdapter, version: KeyVersion, object: TokenObject): Promise<Examined> {
    const examined = await examineObject(token, version, object, this.#options);
    if (examined.finding === undefined) token.administration.release(examined.bound.object);
    await recordProof(token, version, examined.finding, this.#options);
    return examined;
  }

  /** Resolves when everything that a login has started is done. */
  async settled(): Promise<void> {
    await Promise.all([...this.#states.values()].map((state) => state.work));
  }

  /**
   * Whether what was found on the token is not the key that the catalog has. Not so where a proof only ended in the
   * token's passing trouble: nothing was found then, and it is tried again.
   */
  isRefuted(token: TokenAdapter, keyId: string): boolean {
    const state = this.#states.get(token);
    return state?.unusable.has(keyId) === true && !state.unproven.has(keyId);
  }

  /**
   * The object turned out not to be there, or not to be the key. A binding of an earlier login says nothing of the one
   * that has been proven since.
   */
  revoke({ token, object }: Binding, keyId: string, why: string): void {
    const state = this.#states.get(token);
    if (state === undefined || state.refs.get(keyId)?.object !== object) return;
    state.refs.delete(keyId);
    state.unusable.set(keyId, why);
    this.#options.log('error', 'key left service on a token', { token: token.name, key: keyId, why });
    this.#rebuild();
  }

  /** Binds and proves a version that has just been created. @throws when it cannot be proven on one of its tokens */
  async adopt(version: KeyVersion): Promise<void> {
    for (const object of version.objects) {
      const token = this.tokenOf(object.tokenSerial);
      const state = token === undefined ? undefined : this.#states.get(token);
      if (token === undefined || state === undefined)
        throw new Error(`token ${object.tokenSerial} is not configured`);
      await this.#bindOne(token, state, version, object);
      const why = state.unusable.get(version.id);
      if (why !== undefined)
        throw new AdapterError('KEY_UNUSABLE', `${version.id} on ${token.name}: ${why}`, { performed: 'no' });
    }
    // What a login has voided meanwhile it did not bind again either: the catalog does not know the version yet.
    const voided = version.objects
      .map(({ tokenSerial }) => this.tokenOf(tokenSerial)!)
      .find((token) => !this.#states.get(token)!.refs.has(version.id));
    if (voided !== undefined)
      throw new AdapterError('TOKEN_UNREACHABLE', `${voided.name} logged in again meanwhile: try again`, {
        performed: 'no',
      });
    this.#rebuild();
  }

  /**
   * Once the catalog has an adopted version: binds it where a token has logged in while the catalog was written. That login
   * has voided the proof, and did not find the version to prove it again.
   */
  async bindVoided(version: KeyVersion): Promise<void> {
    for (const object of version.objects) {
      const token = this.tokenOf(object.tokenSerial);
      const state = token === undefined ? undefined : this.#states.get(token);
      if (token === undefined || state === undefined || state.refs.has(version.id)) continue;
      // Behind that login's own work, which may have found it after all.
      state.work = state.work.then(async () => {
        if (state.refs.has(version.id) || state.unusable.has(version.id)) return;
        await this.#bindOne(token, state, version, object);
        this.#rebuild();
      });
      await state.work;
    }
  }

  forget(version: KeyVersion): void {
    for (const state of this.#states.values()) {
      state.refs.delete(version.id);
      state.unusable.delete(version.id);
      state.unproven.delete(version.id);
    }
    this.#rebuild();
  }

  #changed(token: TokenAdapter): void {
    const state = this.#states.get(token);
    if (state === undefined) return;
    // A drained one too: the log's checkpoints are still signed there, and it may come back any moment.
    if (isLoggedIn(token) && token.loginGeneration !== state.generation) {
      state.generation = token.loginGeneration;
      state.refs.clear();
      state.unusable.clear();
      state.unproven.clear();
      this.#rebuild();
      void this.proveAll(token);
      return;
    }
    this.#options.onChange();
  }

  async #bindAll(token: TokenAdapter, state: TokenKeysState, generation: number): Promise<void> {
    const serial = token.info?.serial;
    const { tokens } = this.#options;
    const twin = tokens.slice(0, tokens.indexOf(token)).find(({ info }) => info?.serial === serial);
    if (twin !== undefined) {
      // Some modules give all their tokens one serial: what is recorded of the one would be believed of the other.
      const why = `token ${token.name} has the serial of token ${twin.name}: they cannot be told apart`;
      this.#options.log('error', 'a token is not used', { token: token.name, why });
      for (const version of this.#options.catalog.all()) {
        if (version.objects.some(({ tokenSerial }) => tokenSerial === serial))
          state.unusable.set(version.id, why);
      }
      this.#rebuild();
      return;
    }
    const round = nextRound++;
    for (const version of this.#options.catalog.all()) {
      if (state.generation !== generation || token.loginGeneration !== generation) return;
      const object = version.objects.find((candidate) => candidate.tokenSerial === serial);
      if (object === undefined || isGivenUp(version.state)) continue;
      await this.#bindOne(token, state, version, object, round);
      this.#rebuild();
    }
  }

  async #bindOne(
    token: TokenAdapter,
    state: TokenKeysState,
    version: KeyVersion,
    object: TokenObject,
    round?: number,
  ): Promise<boolean> {
    const { generation } = state;
    const examined = await examineObject(token, version, object, this.#options, round);
    if (examined.finding === undefined) this.#provenAs.set(examined.bound, [version, object]);
    // What was found under an earlier login says nothing of this one.
    const isCurrent = state.generation === generation;
    if (isCurrent) this.#note(token, state, version.id, examined);
    await recordProof(token, version, examined.finding, this.#options);
    return isCurrent && examined.finding === undefined;
  }

  #note(token: TokenAdapter, state: TokenKeysState, key: string, examined: Examined): void {
    state.unproven.delete(key);
    if (examined.finding === undefined) {
      // A reference that this one replaces is not released: requests may be on their way with it. It ends with the login.
      state.refs.set(key, examined.bound);
      state.unusable.delete(key);
      return;
    }
    // The token's trouble does not undo an earlier proof.
    if (examined.isTrouble && state.refs.has(key)) return;
    if (examined.isTrouble) state.unproven.add(key);
    state.unusable.set(key, examined.finding);
    this.#options.log('error', 'key cannot be used on a token', {
      token: token.name,
      key,
      why: examined.finding,
    });
    if (state.refs.delete(key)) this.#rebuild();
  }

  #rebuild(): void {
    const bindings = new Map<string, Binding[]>();
    for (const [token, state] of this.#states) {
      for (const [keyId, ref] of state.refs) {
        const binding = { token, ...ref };
        const found = bindings.get(keyId);
        if (found === undefined) bindings.set(keyId, [binding]);
        else found.push(binding);
      }
    }
    this.#bindings = bindings;
    this.#options.onChange();
  }
}
