/**
 * Holds the restored keys whose tokens have a newer version, because a compromise may be what replaced the old one.
 *
 * `restore` opens no token. It records the keys in service and the tokens, and the broker surveys each of those tokens
 * once, at its first login. A key waits for the tokens that are up at the start, and in any case for one of its own.
 * Every finding is a record that never changes, so it outlasts restarts and later restores, and reaches every member.
 */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { isLogKeyName, isReservedKeyName } from '../../../policy/names/key-name.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { SerialWork } from '../../base/serial-work.ts';
import { remedyMetadata } from '../../common/alarms/remedy-text.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import {
  RESTORE_HOLDS,
  RESTORE_RELEASES,
  RESTORE_SURVEYS,
  RESTORES,
  type RestoredKey,
  type RestoreHold,
} from '../../state/records/namespaces.ts';
import { RecordStore } from '../../state/records/record-store.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { BearerRows } from '../../state/tables/bearer-rows.ts';
import { HeldKeyRows } from '../../state/tables/held-key-rows.ts';
import { KeyRows, type KeyVersionRow } from '../../state/tables/key-rows.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { type Hold, isHoldable } from '../key-hold.ts';
import { isInService, type KeyState } from '../key-state.ts';
import { isLoggedIn, type TokenKeys } from '../token-keys.ts';
import type { FoundObject } from './token-survey.ts';
import type { UnknownVersions } from './unknown-versions.ts';

interface RestoreHoldsOptions {
  readonly store: StateStore;
  readonly cluster: Pick<Cluster, 'follow' | 'confirmed'> | undefined;
  readonly catalog: Pick<KeyCatalog, 'logKey' | 'versions' | 'follow' | 'holdWith' | 'reviewHolds'>;
  readonly keys: Pick<TokenKeys, 'tokens'>;
  readonly unknown: Pick<UnknownVersions, 'known' | 'listOnce'>;
  readonly log: Log;
}

const nameId = (name: string): string => `name ${name}`;
const serialId = (serial: string): string => `serial ${serial}`;

/** Call it on a restored state that belongs to no cluster. `tokens` are those in lastmile.yaml. */
export async function recordRestore(
  store: StateStore,
  tokens: readonly { readonly name: string }[],
): Promise<void> {
  const versions = new KeyRows(store).all().filter(({ name }) => !isReservedKeyName(name));
  const keys = [...Map.groupBy(versions, ({ name }) => name)].map(([key, own]) => ({
    key,
    newest: Math.max(...own.map(({ version }) => version)),
    inService: versionsToDecide(own).map(({ version }) => version),
  }));
  const serials = versions.flatMap(({ objects }) => objects.map(({ tokenSerial }) => serialId(tokenSerial)));
  const records = new RecordStore(store);
  await records.insert(RESTORES, {
    restore: records.list(RESTORES, 'all').length + 1,
    tokens: [...new Set([...tokens.map(({ name }) => nameId(name)), ...serials])],
    keys: keys.filter(({ inService }) => inService.length > 0),
  });
}

function versionsToDecide(versions: readonly KeyVersionRow[]): readonly KeyVersionRow[] {
  const inService = versions.filter(({ state }) => isInService(state as KeyState));
  if (inService.length > 0) return inService;
  return versions.filter(({ state, purpose }) => needsHold({ state: state as KeyState, purpose })).slice(-1);
}

export class RestoreHolds implements Disposable {
  readonly #options: RestoreHoldsOptions;
  readonly #records: RecordStore;
  readonly #following: Disposable | undefined;
  /** The number of the last restore, or 0. */
  #restore = 0;
  #restoredKeys: ReadonlyMap<string, RestoredKey> = new Map();
  #restoredTokens: ReadonlySet<string> = new Set();
  readonly #surveyed = new Set<string>();
  /** Each key's latest hold. It applies before it is stored. */
  readonly #holds = new Map<string, RestoreHold>();
  /** The last restore after which an operator resumed each version, by its id. */
  readonly #releases = new Map<string, number>();
  /** Tokens whose findings apply here, and are not stored yet. */
  readonly #unstored = new Set<TokenAdapter>();
  readonly #running = new Map<TokenAdapter, Promise<void>>();
  readonly #listing = new SerialWork();
  #isStarting = true;
  #hasDueTokens = false;
  #isClosed = false;

  /** Create it before anything uses or publishes a key. */
  constructor(options: RestoreHoldsOptions) {
    this.#options = options;
    this.#records = new RecordStore(options.store);
    this.#following = options.cluster?.follow(BearerRows, (calls) => {
      if (calls.length === 0 || calls.some(({ parameters }) => hasRestoreRecord(parameters))) this.#reload();
    });
    options.catalog.holdWith((version) => this.#holdOf(version));
    this.#reload();
    options.catalog.follow((key) => {
      if (this.#holds.has(key ?? '')) void this.#listHeldKeys();
    });
  }

  [Symbol.dispose](): void {
    this.#isClosed = true;
    this.#following?.[Symbol.dispose]();
  }

  /** Call it once the tokens have had their chance to log in. Never rejects. */
  async start(): Promise<void> {
    await this.survey();
    this.#isStarting = false;
    if (this.#hasDueTokens) this.#review();
  }

  /** Surveys the tokens that have logged in for the first time since the restore. Never rejects. */
  async survey(): Promise<void> {
    if (this.#restore === 0 || this.#isClosed) return;
    void this.#listHeldKeys();
    const due = this.#dueTokens();
    // A reload may have added or removed a token.
    if (this.#hasDueTokens !== due.length > 0) this.#review();
    const tokens = new Set([...due.filter(isLoggedIn), ...this.#unstored]);
    await Promise.all(
      [...tokens].map((token) =>
        this.#running.getOrInsertComputed(token, () =>
          this.#surveyToken(token)
            .catch((error: unknown) => this.#warn(token, error))
            .finally(() => this.#running.delete(token)),
        ),
      ),
    );
  }

  /** Returns the versions that await an operator's decision. The key's older versions are released with them. */
  undecided(): readonly KeyVersion[] {
    return [...this.#holds.values()].flatMap((hold) => [
      ...this.#undecidedOf(hold, hold.restore),
      ...this.#options.catalog.versions(hold.key).filter((one) => this.#isReplacedAdoption(one, hold)),
    ]);
  }

  /** Records that an operator has resumed the version. Durable when it resolves. @throws Failure STATE_UNAVAILABLE */
  async release({ name: key, version }: KeyVersion): Promise<void> {
    const restored = this.#restoredKeys.get(key)?.newest ?? 0;
    const onTokens = this.#holds.get(key)?.newestOnTokens ?? 0;
    if (version > restored && version >= onTokens) return;
    await this.#records.claim(RESTORE_RELEASES, { restore: this.#restore, key, version });
    this.#releases.set(`${key}#${version}`, this.#restore);
    this.#options.catalog.reviewHolds(key);
    await this.#listHeldKeys();
    await this.#options.cluster?.confirmed();
  }

  /** True if a restore may have lost a key of this name. A lost log key cannot be adopted, and must be replaced. */
  guardsName(key: string): boolean {
    const { catalog } = this.#options;
    if (this.#restore === 0 || isLogKeyName(key, catalog.logKey)) return false;
    return catalog.versions(key).length === 0;
  }

  /**
   * Keeps a new key from taking the name of one that the backup lacks, whose data it could not read. Importing one of
   * that key's own objects is allowed.
   * @throws Failure CONFLICT if the tokens have such a key; TOKEN_UNREACHABLE if a token that is away may have one
   */
  requireUnusedName(key: string, imported?: Pick<FoundObject, 'ckaId' | 'label'>): void {
    if (!this.guardsName(key)) return;
    const objects = this.#options.unknown.known(key);
    if (objects.some(({ ckaId, label }) => ckaId === imported?.ckaId && label === imported.label)) return;
    if (objects.length > 0) throw nameOnTokens(key);
    const away = this.#dueTokens().find((token) => !isLoggedIn(token));
    if (away === undefined) return;
    throw new Failure(
      'TOKEN_UNREACHABLE',
      `token ${away.name} has been away since the restore, and may have a key named ${key} that the backup lacks: bring the token back, or remove it from lastmile.yaml`,
    );
  }

  /** Call it before an adoption. The survey passes over a key that the backup lacks, which may be another broker's. */
  async holdLostKey(key: string): Promise<void> {
    if (!this.guardsName(key) || isReservedKeyName(key)) return;
    const hold = this.#holdFor({ key, newest: 0, inService: [] });
    await this.#records.insert(RESTORE_HOLDS, hold);
    this.#holds.set(key, hold);
  }

  #holdFor(restored: RestoredKey): RestoreHold {
    const onTokens = this.#options.unknown.known(restored.key).map(({ version }) => version);
    return { ...restored, newestOnTokens: Math.max(0, ...onTokens), restore: this.#restore };
  }

  #holdOf(version: KeyVersion): Hold | undefined {
    const { name } = version;
    if (!needsHold(version)) return undefined;
    const hold = this.#holds.get(name);
    if (hold !== undefined && this.#isCovered(version, hold, hold.restore, () => true)) return 'superseded';
    if (hold !== undefined && this.#isReplacedAdoption(version, hold)) return 'superseded';
    const restored = this.#restoredKeys.get(name);
    if (restored === undefined || !this.#hasDueTokens) return undefined;
    const isWaiting = (one: KeyVersion): boolean => this.#isStarting || !this.#hasSurveyedToken(one);
    return this.#isCovered(version, restored, this.#restore, isWaiting) ? 'unsurveyed' : undefined;
  }

  /** A version that was out of service at the restore needs no decision of its own, and follows the others. */
  #isCovered(
    version: KeyVersion,
    key: RestoredKey,
    restore: number,
    applies: (undecided: KeyVersion) => boolean,
  ): boolean {
    if (version.version > key.newest) return false;
    if (this.#isReleased(version, restore)) return false;
    if (key.inService.includes(version.version)) return applies(version);
    return this.#undecidedOf(key, restore).some(applies);
  }

  /** A version that the backup lacks may have been compromised too, if a still newer one follows it. */
  #isReplacedAdoption(version: KeyVersion, hold: RestoreHold): boolean {
    if (version.provenance !== 'adopted' || !needsHold(version)) return false;
    if (version.version <= hold.newest || version.version >= hold.newestOnTokens) return false;
    return !this.#isReleased(version, hold.restore);
  }

  #undecidedOf({ key, inService }: RestoredKey, restore: number): KeyVersion[] {
    return this.#options.catalog
      .versions(key)
      .filter((one) => inService.includes(one.version) && needsHold(one) && !this.#isReleased(one, restore));
  }

  #isReleased({ id }: KeyVersion, restore: number): boolean {
    return (this.#releases.get(id) ?? 0) >= restore;
  }

  #hasSurveyedToken({ objects }: KeyVersion): boolean {
    return objects.some(({ tokenSerial }) => this.#surveyed.has(serialId(tokenSerial)));
  }

  /** A token that was added after the restore is never due, and neither is the replacement of a surveyed one. */
  #dueTokens(): readonly TokenAdapter[] {
    const isDue = (id: string): boolean => this.#restoredTokens.has(id) && !this.#surveyed.has(id);
    return this.#options.keys.tokens.filter((token) => idsOf(token).some(isDue));
  }

  async #surveyToken(token: TokenAdapter): Promise<void> {
    const isComplete = this.#unstored.has(token) || (await this.#options.unknown.listOnce(token));
    if (this.#isClosed) return;
    if (!this.#unstored.has(token)) this.#applyFindings(token, isComplete);
    const restore = this.#restore;
    // Store the holds first, so that neither a peer nor a restart finds the token surveyed and its keys free.
    for (const hold of this.#holds.values()) await this.#records.insert(RESTORE_HOLDS, hold);
    await this.#listHeldKeys();
    if (!isComplete) return;
    for (const id of idsOf(token)) await this.#records.insert(RESTORE_SURVEYS, { restore, token: id });
    this.#unstored.delete(token);
  }

  /** An incomplete listing can hold a key, but frees none. */
  #applyFindings(token: TokenAdapter, isComplete: boolean): void {
    const { unknown, catalog, log } = this.#options;
    for (const { key, version, token: holder } of unknown.known()) {
      const restored = this.#restoredKeys.get(key);
      if (holder !== token || restored === undefined || version <= restored.newest) continue;
      if (this.#holds.get(key)?.restore === this.#restore) continue;
      this.#holds.set(key, this.#holdFor(restored));
      catalog.reviewHolds(key);
      log('warn', 'a restored key is held, because a token has a newer version', { key, token: token.name });
    }
    if (!isComplete) return;
    for (const id of idsOf(token)) this.#surveyed.add(id);
    this.#unstored.add(token);
    this.#review();
  }

  /** Updates `HeldKeyRows`, once the holds are stored. Never rejects: the next survey tries again. */
  async #listHeldKeys(): Promise<void> {
    const { store } = this.#options;
    const update = async (): Promise<void> => {
      if (this.#isClosed) return;
      const stored = new Set(this.#records.list(RESTORE_HOLDS, 'all').map(({ key }) => key));
      const keys = [...stored.intersection(new Set(this.undecided().map(({ name }) => name)))].sort();
      if (keys.join() !== new HeldKeyRows(store).all().join()) await portOf(HeldKeyRows, store).replace(keys);
    };
    if (this.#holds.size > 0) await this.#listing.enqueue(update).catch(() => undefined);
  }

  #reload(): void {
    const restores = this.#records.list(RESTORES, 'all');
    const last = restores.find(({ restore }) => restore === restores.length);
    if (last === undefined) return;
    this.#restore = last.restore;
    this.#restoredKeys = new Map(last.keys.map((one) => [one.key, one]));
    this.#restoredTokens = new Set(last.tokens);
    for (const { token } of this.#records.list(RESTORE_SURVEYS, last)) this.#surveyed.add(token);
    for (const hold of this.#records.list(RESTORE_HOLDS, 'all')) {
      if (hold.restore > (this.#holds.get(hold.key)?.restore ?? 0)) this.#holds.set(hold.key, hold);
    }
    for (const { key, version, restore } of this.#records.list(RESTORE_RELEASES, 'all')) {
      const id = `${key}#${version}`;
      this.#releases.set(id, Math.max(restore, this.#releases.get(id) ?? 0));
    }
    this.#review();
  }

  #review(): void {
    this.#hasDueTokens = this.#dueTokens().length > 0;
    this.#options.catalog.reviewHolds();
  }

  #warn({ name }: TokenAdapter, error: unknown): void {
    if (this.#isClosed) return;
    this.#options.log('warn', 'cannot store the survey of a token yet', {
      token: name,
      error: String(error),
    });
  }
}

/** A deactivated encryption version only decrypts anyway. */
function needsHold({ state, purpose }: { readonly state: KeyState; readonly purpose: string }): boolean {
  return state === 'deactivated' ? purpose !== 'encrypt' : isHoldable(state);
}

function idsOf({ name, knownSerial }: TokenAdapter): string[] {
  return knownSerial === undefined ? [nameId(name)] : [nameId(name), serialId(knownSerial)];
}

/** `parameters` are those of a call that puts one row, or binds lists of rows. */
function hasRestoreRecord(parameters: readonly unknown[]): boolean {
  return parameters.flat(2).some((row) => String(Object(row).digest).startsWith(RESTORES.prefix));
}

function nameOnTokens(key: string): Failure {
  const steps = [
    { command: lastmileLine`keys unknown ${key} --adopt --reason '…'`, when: 'this deployment created it' },
    {
      command: lastmileLine`keys unknown ${key} --dismiss --reason '…'`,
      when: "it is another broker's, or no data needs it",
    },
  ];
  return new Failure(
    'CONFLICT',
    `the tokens have a key named ${key} that the restored backup lacks, and a new key could not read its data: adopt or dismiss it first`,
    { because: 'key-state', metadata: { ...remedyMetadata(steps), name_on_tokens: 'true' } },
  );
}
