/** Keeps the virtual token's objects in line with the workload's keys and the certificate folder. */

import type { X509Certificate } from 'node:crypto';
import { LastmileError, type UsableKey } from '../../client.ts';
import { type Agent, describeError, isLogged } from '../core/agent.ts';
import type { Template } from './attributes.ts';
import { chainOf, fileOf, readCertificates } from './certificates.ts';
import { ClaimedKeys } from './claimed-keys.ts';
import type { CurrentFiles } from './current-files.ts';
import { fail } from './errors.ts';
import { Handles } from './handles.ts';
import { objectsOf, type TokenObject } from './objects.ts';
import { isSupported, KeyVersions } from './versions.ts';

/** A search reuses a listing of this age, because tools search many times in a row. */
const FRESH_MS = 5000;
/** Keys with certificates are polled at this interval. */
const POLL_MS = 2000;
const POLLS_SKIPPED_AFTER_FAILURE = 4;
/** Lets the rotation of a key without a certificate proceed while no application searches. */
const REFRESH_MS = 60_000;
const PARALLEL_LOOKUPS = 16;

interface Entry {
  readonly versions: KeyVersions;
  /** The handles under the label `KEY`. Empty while the key is unusable. */
  plain: readonly number[];
  /** The handles under the labels `KEY@VERSION`. */
  versioned: readonly number[];
}

export class Token {
  readonly claimed: ClaimedKeys;
  readonly #agent: Agent;
  readonly #folder: string | undefined;
  #current: CurrentFiles | undefined;
  readonly #objects = new Handles();
  readonly #keys = new Map<string, Entry>();
  #certificates: readonly X509Certificate[] | undefined;
  /** The warnings of the previous full listing, and those since. A problem that returns is logged again. */
  #warned = [new Set<string>(), new Set<string>()] as const;
  #searchedAt: number | undefined;
  #loadedAt = Number.NEGATIVE_INFINITY;
  #searching: Promise<void> | undefined;
  #polling: Promise<void> | undefined;
  #pollsToSkip = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(agent: Agent, folder: string | undefined, current?: CurrentFiles) {
    this.#agent = agent;
    this.#folder = folder;
    this.#current = current;
    this.claimed = new ClaimedKeys(agent, this.#objects);
  }

  get hasPool(): boolean {
    return this.claimed.pool !== undefined;
  }

  /** Starts to follow the certificate folder. Waits for one attempt to write the current files. */
  async start(): Promise<void> {
    const first = this.#poll();
    if (this.#current !== undefined) await first;
    this.#current?.markStarted();
    this.#timer = setInterval(() => this.#poll().then(() => this.#current?.reload()), POLL_MS).unref();
  }

  object(handle: number): TokenObject | undefined {
    return this.#objects.get(handle);
  }

  async find(template: Template): Promise<number[]> {
    this.#timer ??= setInterval(() => this.#poll(), REFRESH_MS).unref();
    if (this.#searchedAt === undefined || performance.now() - this.#searchedAt > FRESH_MS) {
      this.#searching ??= this.#loadForSearch().finally(() => {
        this.#searching = undefined;
      });
      await this.#searching;
    }
    const named = this.#findNamed(template);
    const claimed = await this.claimed.find(template);
    if (named.length + claimed.length > 0 || !this.hasPool) return [...named, ...claimed];
    // Another agent may have claimed the key since the last listing, and a signer replaces a key that it cannot find.
    // So only the broker may say that there is none, and an outage fails the search.
    this.claimed.update(await this.#listKeys());
    return this.claimed.find(template);
  }

  /**
   * Versioned objects come last, and stay out of most searches, for tools that take the first or only key. libp11 up to
   * 0.4.12 lists a class and compares the labels itself, so such a search gets the versioned keys. It gets no second
   * certificate or distinct public key, which Java and OpenSSH would take for another identity.
   */
  #findNamed({ matches, scope }: Template): number[] {
    const entries = [...this.#keys.values()];
    const versioned = entries.flatMap((entry) =>
      entry.versioned.filter((handle) => {
        const { operation, key } = this.#objects.get(handle)!;
        const isShown = entry.plain.length > 0 && key?.version === entry.versions.shown?.version;
        return scope === 'name' || (scope === 'class' && (operation === 'sign' || isShown));
      }),
    );
    const handles = new Set([...entries.flatMap(({ plain }) => plain), ...versioned]);
    return [...handles].filter((handle) => matches(this.#objects.get(handle)!.attributes));
  }

  async beforeSigning(key: string): Promise<void> {
    await this.#keys.get(key)?.versions.beforeSigning();
  }

  close(): void {
    clearInterval(this.#timer);
    // A poll in flight must not switch or reload the application: the next agent may already have done so.
    this.#current = undefined;
  }

  async #loadForSearch(): Promise<void> {
    await this.#polling;
    try {
      await this.#load(true);
    } catch (error) {
      // A server that reloads during an outage must still find its key.
      const isOutage =
        error instanceof LastmileError && ['UNAVAILABLE', 'DEADLINE_EXCEEDED'].includes(error.code);
      if (!isOutage || !Number.isFinite(this.#loadedAt)) throw error;
    }
    this.#searchedAt = performance.now();
  }

  async #poll(): Promise<void> {
    if (this.#searching || this.#polling || this.#pollsToSkip-- > 0) return;
    const isFull = this.#folder === undefined || performance.now() - this.#loadedAt > REFRESH_MS;
    this.#polling = this.#load(isFull).catch((error: unknown) => {
      if (!isLogged(error)) this.#warn(describeError(error));
      if (this.#folder !== undefined) this.#pollsToSkip = POLLS_SKIPPED_AFTER_FAILURE;
    });
    await this.#polling;
    this.#polling = undefined;
  }

  /** @param isFull false skips the keys that have no certificate, unless the folder has changed */
  async #load(isFull: boolean): Promise<void> {
    const certificates = await this.#readFolder();
    const isAll = isFull || certificates.join() !== this.#certificates?.join();
    this.#certificates = certificates;
    const usable = await this.#listKeys();
    this.claimed.update(usable);
    const keys = usable
      .filter(({ pool }) => pool === undefined)
      .filter(({ operations }) => operations.includes('sign') || operations.includes('verify'));
    const due = keys.filter(({ key }) => isAll || (this.#keys.get(key)?.versions.hasCertificate ?? true));
    for (let at = 0; at < due.length; at += PARALLEL_LOOKUPS)
      await Promise.all(due.slice(at, at + PARALLEL_LOOKUPS).map((key) => this.#update(key, certificates)));
    const names = new Set(keys.map(({ key }) => key));
    for (const [name, entry] of this.#keys) if (!names.has(name)) entry.plain = [];
    if (!isAll) return;
    this.#warnOfUnmatched(certificates);
    [this.#loadedAt, this.#warned] = [performance.now(), [this.#warned[1], new Set()]];
  }

  #listKeys(): Promise<UsableKey[]> {
    return this.#agent.call('pkcs11: list keys', (client, options) => client.listKeys(options));
  }

  /** An unreadable folder never counts as empty, which would switch to versions that have no certificate. */
  async #readFolder(): Promise<readonly X509Certificate[]> {
    if (this.#folder === undefined) return [];
    return readCertificates(this.#folder, this.#warn).catch((error: unknown) => {
      const problem = `cannot read the certificate folder: ${describeError(error)}`;
      this.#warn(problem);
      return this.#certificates?.length ? this.#certificates : fail('DEVICE_ERROR', problem);
    });
  }

  async #update(
    { key, operations, algorithms }: UsableKey,
    certificates: readonly X509Certificate[],
  ): Promise<void> {
    const entry = this.#keys.get(key) ?? {
      versions: new KeyVersions(this.#agent, key, this.#warn, await this.#current?.chainsOf(key)),
      plain: [],
      versioned: [],
    };
    this.#keys.set(key, entry);
    const isCarried = algorithms.some(isSupported);
    if (!isCarried) this.#warn(`${key} is not shown: p11-kit cannot carry ${algorithms.join(', ')}`);
    if (!isCarried || !(await entry.versions.update(certificates))) {
      entry.plain = [];
      return;
    }
    const shown = entry.versions.shown!;
    entry.plain = objectsOf(key, operations, shown, shown.chain).map(this.#objects.register);
    entry.versioned = entry.versions.all
      .filter((one) => one.algorithms.length > 0)
      .flatMap((one) => objectsOf(key, operations, one, one.chain.slice(0, 1), `${key}@${one.version}`))
      .map(this.#objects.register);
    try {
      if (shown.chain.length > 0 && operations.includes('sign')) this.#current?.write(key, shown);
    } catch (error) {
      this.#warn(`cannot write the current files of ${key}: ${describeError(error)}`);
    }
  }

  #warnOfUnmatched(certificates: readonly X509Certificate[]): void {
    const versions = [...this.#keys.values()].flatMap((entry) => entry.versions.all);
    for (const one of certificates) {
      const isIssuer = certificates.some((other) => other.subject !== one.subject && other.checkIssued(one));
      if (!isIssuer && !versions.some(({ publicKey }) => chainOf(publicKey, [one]).length > 0))
        this.#warn(
          `the certificate in ${fileOf(one)} matches no key version of this workload, or only a rolled-back one`,
        );
    }
  }

  readonly #warn = (message: string): void => {
    if (!this.#warned.some((messages) => messages.has(message))) this.#agent.log(`pkcs11: ${message}`);
    this.#warned[1].add(message);
  };
}
