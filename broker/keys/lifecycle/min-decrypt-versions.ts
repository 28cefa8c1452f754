/** Enforces `min_decrypt_version`: lower versions cannot decrypt, in any state, until an operator lowers it. */

import { lastmile } from '../../base/command-hint.ts';
import { SerialWork } from '../../base/serial-work.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import { RestrictionWrites } from '../../state/restriction-writes.ts';
import {
  type MinDecryptRow,
  MinDecryptRows,
  type MinDecryptStore,
} from '../../state/tables/min-decrypt-rows.ts';
import { isExposed } from '../exposed-versions.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';

/** Like the catalog, writes to the store and reads from memory. */
export class MinDecryptVersions {
  readonly #store: MinDecryptStore;
  readonly #catalog: Pick<KeyCatalog, 'versions' | 'compromised'>;
  readonly #byKey: Map<string, number>;
  readonly #work = new SerialWork();
  readonly #writes: RestrictionWrites;
  #isShared = false;

  constructor(
    store: MinDecryptStore,
    catalog: Pick<KeyCatalog, 'versions' | 'compromised'>,
    rows: readonly MinDecryptRow[],
    writes = new RestrictionWrites(),
  ) {
    this.#writes = writes;
    this.#store = store;
    this.#catalog = catalog;
    this.#byKey = new Map(rows.map(({ key, version }) => [key, version]));
  }

  static async open(
    store: MinDecryptStore,
    catalog: KeyCatalog,
    cluster?: Cluster,
    writes?: RestrictionWrites,
  ): Promise<MinDecryptVersions> {
    const versions = new MinDecryptVersions(store, catalog, await store.all(), writes);
    versions.#isShared = cluster !== undefined;
    cluster?.follow(MinDecryptRows, async (calls) => {
      // The first notification has no calls. Reread every key, in case one changed after the initial read.
      const keys =
        calls.length > 0
          ? calls.map(({ parameters }) => parameters[0]!)
          : (await store.all()).map(({ key }) => key);
      // Queue behind any local change, which would otherwise overwrite this value with its own.
      for (const key of keys)
        await versions.#work.inTurn(key, async () => void versions.#byKey.set(key, await store.of(key)));
    });
    return versions;
  }

  of(key: string): number {
    return this.#byKey.get(key) ?? 1;
  }

  /** Also rejects encryption below the minimum, because its output could not be decrypted. */
  rejectionReason(used: KeyVersion | undefined): Failure | undefined {
    if (used?.purpose !== 'encrypt' || used.version >= this.of(used.name)) return undefined;
    const { name, version } = used;
    const advice = isExposed(this.#catalog, used)
      ? 'a version of the key is compromised, so its thief may have forged this value'
      : `an operator can allow it with ${lowerCommand(name, version)}`;
    return new Failure(
      'KEY_UNUSABLE',
      `version ${version} is below the key's min_decrypt_version, ${this.of(name)}; ${advice}`,
      { because: 'key-state' },
    );
  }

  /**
   * Returns the current minimum, which is a valid `to` so that the command is idempotent. @throws Failure
   * REQUEST_INVALID unless `to` is an encryption key's version; CONFLICT for the wrong direction or a lower active
   * version
   */
  check(way: 'raise' | 'lower', key: string, to: number): number {
    const versions = this.#catalog.versions(key);
    const purpose = versions.find(({ version }) => version === to)?.purpose;
    if (purpose === undefined)
      throw new Failure('REQUEST_INVALID', `there is no version ${to} of such a key`);
    if (purpose !== 'encrypt')
      throw new Failure('REQUEST_INVALID', `${key} is not an encryption key: its purpose is ${purpose}`);
    const now = this.of(key);
    if (way === 'raise' ? to < now : to > now) {
      const id = `${key}@${to}`;
      const other =
        way === 'raise'
          ? `${lowerCommand(key, to)} lowers`
          : `${lastmile`keys min-decrypt-version ${id} --reason '…'`} raises`;
      throw new Failure('CONFLICT', `min_decrypt_version of ${key} is ${now}: ${other} it`, {
        because: 'key-state',
      });
    }
    const active = versions.find(({ version, state }) => version < to && state === 'active');
    if (way === 'raise' && active !== undefined) {
      const id = `${key}@${active.version}`;
      throw new Failure(
        'CONFLICT',
        `${id} still encrypts: once a later version is active, ${lastmile`keys deactivate ${id} --reason '…'`}`,
        { because: 'key-state' },
      );
    }
    return now;
  }

  /**
   * A raise applies before it is stored, to queued requests too. Durable when it resolves. @throws Failure CONFLICT if
   * the minimum is now above `from`; see also `RestrictionWrites.restrict`
   */
  async change(key: string, from: number, to: number, recheck?: () => void): Promise<void> {
    const about = `min_decrypt_version of ${key}`;
    const apply = (): void => void this.#byKey.set(key, Math.max(this.of(key), to));
    const write = async (): Promise<void> => {
      apply();
      const [wanted, stored] = [this.of(key), await this.#store.of(key)];
      if (stored < wanted) await this.#store.change(key, stored, wanted);
    };
    // A cluster does not retry: a late write could undo a peer's later change.
    const storeOnce = () => this.#writes.allow(about, () => this.#compareAndSet(key, from, to, recheck));
    if (to < from) await storeOnce();
    else if (this.#isShared) await storeOnce().catch((error: unknown) => this.#failUnshared(key, error));
    else await this.#writes.restrict({ about, outcome: `${about} is ${to}`, apply, write });
    if (this.of(key) !== to) {
      throw new Failure('CONFLICT', `${about} is ${this.of(key)} by now: run the command again`, {
        because: 'changed-concurrently',
      });
    }
  }

  /** Adds to a failed write that this broker enforces the raise all the same. The call stays safe to retry. */
  async #failUnshared(key: string, cause: unknown): Promise<never> {
    if (!(cause instanceof Failure)) throw cause;
    const stored = await this.#store.of(key);
    if (this.of(key) <= stored) throw cause;
    throw new Failure(
      cause.reason,
      `${cause.message}; this broker enforces the new minimum until it restarts, but the others may not: repeat the command, or undo it with ${lowerCommand(key, stored)}`,
      { performed: cause.performed, metadata: { ...cause.metadata, applied: 'here' }, cause },
    );
  }

  #compareAndSet(key: string, from: number, to: number, recheck?: () => void): Promise<void> {
    return this.#work.inTurn(key, async () => {
      // The stricter value applies until the store responds, and stays if it never does.
      if (to > from) this.#byKey.set(key, Math.max(this.of(key), to));
      const stored = await this.#store.of(key);
      if (to < from) recheck?.();
      // The store has less than `from` after a raise that could not be written.
      const isChanged = stored <= from && (await this.#store.change(key, stored, to));
      this.#byKey.set(key, isChanged ? to : await this.#store.of(key));
    });
  }
}

function lowerCommand(key: string, version: number): string {
  const id = `${key}@${version}`;
  return lastmile`keys min-decrypt-version ${id} --lower --reason '…'`;
}
