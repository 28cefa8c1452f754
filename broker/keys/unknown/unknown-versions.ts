/**
 * Finds key versions that the tokens have and the catalog lacks, as after a reverted disk or a restore.
 *
 * A search by exact label precedes each new version. One background listing for each login finds the rest: labels with
 * a random part, versions whose predecessors were destroyed, and keys that are not due. A label proves nothing, so an
 * object can only take a number out of use, hold a scheduled rotation and raise an alert, except after a restore: see
 * `RestoreHolds`.
 */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { isShortId } from '../../../hsm-adapters/profiles/identifiers.ts';
import { profileOf } from '../../../hsm-adapters/profiles/token-profile.ts';
import { messageOf } from '../../base/unknown.ts';
import { kindOf } from '../expected-attributes.ts';
import { everyObject, type KeyCatalog, type KeyVersion } from '../key-catalog.ts';
import type { ObjectClaims } from '../object-claims.ts';
import type { OtherBrokers } from '../replicas.ts';
import { isLoggedIn, type TokenKeys } from '../token-keys.ts';
import type { UnfinishedObjects } from '../unfinished-objects.ts';
import { type FoundObject, type Sighting, TokenSurvey } from './token-survey.ts';
import { claimOf, exactLabel, type LabelClaim, type LabelProfiles, namesKey } from './version-labels.ts';

export interface UnknownObject extends FoundObject {
  readonly key: string;
  readonly version: number;
  readonly token: TokenAdapter;
  readonly tokenSerial: string;
}

interface UnknownSearch {
  /** Sorted by key, version and serial. */
  readonly objects: readonly UnknownObject[];
  /** The objects that fit no key in the catalog, if no key was named. `key` is as much of the name as the label has. */
  readonly ofOtherKeys: readonly UnknownObject[];
  /** Empty if the search is complete. */
  readonly unsearched: readonly { readonly token: string; readonly why: string }[];
}

interface UnknownVersionsOptions {
  readonly catalog: KeyCatalog;
  readonly keys: Pick<TokenKeys, 'tokens'>;
  readonly unfinished?: Pick<UnfinishedObjects, 'has' | 'hasDeleted'> | undefined;
  readonly claims?: Pick<ObjectClaims, 'purposeOf'> | undefined;
  readonly peers: Pick<OtherBrokers, 'catchUp'> | undefined;
}

/** See `RestoreHolds`. */
interface AfterRestore {
  survey(): Promise<void>;
  guardsName(key: string): boolean;
  holdLostKey(key: string): Promise<void>;
  requireUnusedName(key: string, imported?: Pick<FoundObject, 'label' | 'ckaId'>): void;
}

interface Candidate {
  readonly object: UnknownObject;
  readonly sighting: Sighting;
  readonly survey: TokenSurvey;
}

/** How long to wait for a listing. It counts from the listing's start, so that a long one delays only the first few keys. */
type Patience = (survey: TokenSurvey) => number;

/** A new version does not jump over a number further ahead, so that a planted label cannot use up the numbers. */
const MAX_JUMP = 1000;
/** After this many taken numbers in a row, a listing finds the others. */
const MAX_LOOKUPS = 16;
/** The longest that a search delays a key with no active version, or waits for a token that it can do without. */
const BRIEF_MS = 2000;
/** The schedule waits this long for a listing. After that, it tries again at its next check. */
const SCHEDULE_WAIT_MS = 10_000;
/** A peer creates its objects before it records them. It gets this long before their number is skipped. */
const PEER_WAIT_MS = 5000;
/** It gets this long before they raise the alert. */
const PEER_ALERT_MS = 30_000;
const POLL_MS = 200;

export class UnknownVersions implements Disposable {
  /** A dismissed object holds nothing and raises no alert. Its number stays out of use. */
  isDismissed: (object: UnknownObject) => boolean = () => false;
  restore: AfterRestore | undefined;
  readonly #options: UnknownVersionsOptions;
  readonly #byToken = new WeakMap<TokenAdapter, TokenSurvey>();
  /** In a cluster, the sightings that no peer has recorded or removed in time. */
  readonly #confirmed = new WeakSet<Sighting>();
  readonly #closing = new AbortController();
  #isConfirming = false;

  constructor(options: UnknownVersionsOptions) {
    this.#options = options;
  }

  [Symbol.dispose](): void {
    this.#closing.abort();
  }

  /** Call every few seconds once the broker serves. Never rejects. */
  async tick(): Promise<void> {
    const surveys = this.#surveys();
    for (const survey of surveys) survey.listIfDue();
    if (this.#options.peers === undefined || this.#isConfirming) return;
    this.#isConfirming = true;
    // Without the database, the catalog may merely be stale. The next tick tries again.
    await this.#confirm().catch(() => undefined);
    this.#isConfirming = false;
  }

  /** Returns the undecided objects seen so far, of one key or of all in the catalog. Calls no token. */
  known(key?: string): readonly UnknownObject[] {
    return this.#undecided(key === undefined ? undefined : [key]).map(({ object }) => object);
  }

  /** Returns the version numbers that need an operator, by key. Skipping a number does not make its data readable. */
  alerts(): ReadonlyMap<string, ReadonlySet<number>> {
    const { catalog, peers } = this.#options;
    const alerts = new Map<string, Set<number>>();
    for (const { object, sighting } of this.#undecided()) {
      const { key, version } = object;
      if (peers !== undefined && !this.#confirmed.has(sighting)) continue;
      // It is older than this key, so it belongs to another broker's key of the same name.
      if (catalog.versions(key).every((one) => one.version > version)) continue;
      alerts.set(key, (alerts.get(key) ?? new Set<number>()).add(version));
    }
    return alerts;
  }

  /** Returns the logged-in tokens whose last listing failed. */
  failedListings(): UnknownSearch['unsearched'] {
    return this.#reachable().flatMap(({ token, failure }) =>
      failure === undefined ? [] : { token: token.name, why: failure },
    );
  }

  /** Lists every token afresh. Empty `keys` means all in the catalog. Never rejects. */
  async search(keys: readonly string[], { withDismissed = false } = {}): Promise<UnknownSearch> {
    const names = keys.length === 0 ? undefined : [...new Set(keys)].sort();
    const outcomes = await Promise.all(
      this.#surveys().map(async (survey) => {
        const { token } = survey;
        // A running listing may have passed an object that has appeared since.
        await survey.listing?.done;
        if (!isLoggedIn(token)) return { token: token.name, why: `it is ${token.state}` };
        await survey.list();
        return { token: token.name, why: survey.failure };
      }),
    );
    // The survey must see each object before an operator can adopt or dismiss it.
    await this.restore?.survey();
    const stale = await this.#awaitPeers(names ?? [...this.#options.catalog.names(), ...this.#otherNames()]);
    const objectsOf = (wanted: readonly string[] | undefined): UnknownObject[] =>
      (withDismissed ? this.#candidates(wanted) : this.#undismissed(wanted)).map(({ object }) => object);
    return {
      objects: objectsOf(names),
      ofOtherKeys: names === undefined ? objectsOf(this.#otherNames()) : [],
      unsearched: outcomes.flatMap(({ token, why = stale }) => (why === undefined ? [] : { token, why })),
    };
  }

  /** Waits for this login's listing. Returns true if `known` then has all of the token's objects. Never rejects. */
  async listOnce(token: TokenAdapter): Promise<boolean> {
    const survey = this.#surveyOf(token);
    survey.listIfDue();
    await survey.listing?.done;
    const stale = await this.#awaitPeers(undefined);
    return (
      stale === undefined && survey.listedSerial !== undefined && survey.listedSerial === token.knownSerial
    );
  }

  /** Looks for the key's next versions, for `freeNumber`. No token or object can make it fail. */
  async lookFor(key: string, kind: FoundObject['kind']): Promise<void> {
    // A search by label misses a lost key of another kind, or one whose first version was destroyed.
    const isGuarded = this.restore?.guardsName(key) === true;
    const looking = this.#look(key, kind, (survey) =>
      isGuarded || this.#needsListing(key, survey) ? Number.POSITIVE_INFINITY : BRIEF_MS,
    );
    await this.#unlessUrgent(key, looking);
  }

  /** Call it after `lookFor`. @throws Failure see `RestoreHolds.requireUnusedName` */
  requireUnusedName(key: string, imported?: Pick<FoundObject, 'label' | 'ckaId'>): void {
    this.restore?.requireUnusedName(key, imported);
  }

  /** True if a restore holds the key, its tokens have a newer version, or a listing has yet to show that they have none. */
  async holdsSchedule(key: string): Promise<boolean> {
    const newest = this.#options.catalog.versions(key).at(-1);
    if (newest === undefined) return false;
    if (this.#options.catalog.find(key, 0)?.hold !== undefined) return true;
    const hasNewer = (): boolean => this.known(key).some(({ version }) => version > newest.version);
    if (hasNewer()) return true;
    await this.#unlessUrgent(
      key,
      this.#look(key, kindOf(newest), () => SCHEDULE_WAIT_MS),
    );
    if (hasNewer()) return true;
    return this.#reachable().some((survey) => {
      if (survey.failure !== undefined) return this.#needsListing(key, survey);
      return survey.listing !== undefined && this.#isHolder(key, survey);
    });
  }

  /**
   * Returns the number for a new version: `lowest`, or the first above the unknown versions. An `imported` object keeps
   * the number in its label if it can, because its ciphertexts name that number.
   */
  freeNumber(key: string, lowest: number, imported?: Pick<FoundObject, 'label' | 'ckaId'>): number {
    const isNear = (version: number): boolean => version >= lowest && version < lowest + MAX_JUMP;
    const own = imported && claimOf(imported, profilesOf(this.#surveys()));
    if (own !== undefined && namesKey(own, key) && isNear(own.version)) return own.version;
    const taken = new Set(this.#candidates([key]).map(({ object }) => object.version));
    let number = Math.max(lowest, ...[...taken].filter(isNear));
    while (taken.has(number)) number++;
    return number;
  }

  async #look(key: string, kind: FoundObject['kind'], patienceMs: Patience): Promise<void> {
    await this.#lookOnce(key, kind, patienceMs);
    // The search passed over the numbers that are free now.
    if (await this.#forgetDeleted(key)) await this.#lookOnce(key, kind, patienceMs);
  }

  /** Forgets the abandoned objects that their token no longer has. Returns true if there were any. */
  async #forgetDeleted(key: string): Promise<boolean> {
    const abandoned = (): readonly Candidate[] =>
      this.#candidates([key]).filter(({ object }) => this.#isAbandoned(object));
    const before = abandoned();
    await Promise.all(before.map(({ survey, sighting }) => endsWithin(survey.recheck(sighting), BRIEF_MS)));
    return abandoned().length < before.length;
  }

  async #lookOnce(key: string, kind: FoundObject['kind'], patienceMs: Patience): Promise<void> {
    for (const survey of this.#surveys()) survey.listIfDue();
    if (!(await this.#lookUpNext(key, kind))) await Promise.all(this.#reachable().map((one) => one.list()));
    for (const survey of this.#reachable()) {
      const { listing } = survey;
      if (listing !== undefined) await endsWithin(listing.done, patienceMs(survey) - ageOf(listing));
    }
    await this.#awaitPeers([key]);
  }

  /** Searches by label until a number is free. Returns false if it gives up. */
  async #lookUpNext(key: string, kind: FoundObject['kind']): Promise<boolean> {
    const lowest = await this.#options.catalog.nextNumber(key);
    for (let lookups = 0; lookups < MAX_LOOKUPS; lookups++) {
      const number = this.freeNumber(key, lowest);
      const searches = this.#reachable().map(async (survey) => {
        const label = this.#labelOn(survey, key, number);
        if (label === undefined) return;
        const limitMs = this.#isHolder(key, survey) ? Number.POSITIVE_INFINITY : BRIEF_MS;
        await endsWithin(survey.lookUp(label, kind), limitMs);
      });
      await Promise.all(searches);
      if (this.freeNumber(key, lowest) === number) return true;
    }
    return false;
  }

  /** Stops waiting once the key has no active version, so that nothing on a token can block its replacement. */
  async #unlessUrgent(key: string, work: Promise<void>): Promise<void> {
    const { catalog } = this.#options;
    while (!(await endsWithin(work, BRIEF_MS))) {
      if (catalog.versions(key).length > 0 && catalog.find(key, 0) === undefined) return;
    }
  }

  /** Gives peers time to record the objects that were first seen just now. Returns why it could not, if so. */
  async #awaitPeers(keys: readonly string[] | undefined): Promise<string | undefined> {
    const { peers } = this.#options;
    if (peers === undefined || this.#candidates(keys).length === 0) return undefined;
    const began = performance.now();
    const isRecent = ({ sighting }: Candidate): boolean =>
      sighting.since <= began && ageOf(sighting) < PEER_WAIT_MS;
    try {
      for (;;) {
        await peers.catchUp();
        if (!this.#undecided(keys).some(isRecent)) return undefined;
        await new Promise((resolve) => setTimeout(resolve, POLL_MS));
      }
    } catch (error) {
      return `its objects cannot be compared with the cluster's keys: ${messageOf(error)}`;
    }
  }

  async #confirm(): Promise<void> {
    const due = this.#undismissed().filter(
      ({ sighting }) => !this.#confirmed.has(sighting) && ageOf(sighting) >= PEER_ALERT_MS,
    );
    if (due.length === 0) return;
    await this.#options.peers?.catchUp();
    for (const { survey, sighting } of due) {
      this.#closing.signal.throwIfAborted();
      await survey.recheck(sighting);
      this.#confirmed.add(sighting);
    }
  }

  /** Returns the names in the labels that fit no key in the catalog. It reads the whole catalog. */
  #otherNames(): string[] {
    const names = this.#options.catalog.names();
    const stems = this.#surveys().flatMap((survey) => {
      const fitting = new Set(names.flatMap((key) => survey.of(key)));
      return survey.all().flatMap((sighting) => (fitting.has(sighting) ? [] : sighting.stem));
    });
    return [...new Set(stems)].sort();
  }

  #undecided(keys?: readonly string[]): readonly Candidate[] {
    return this.#undismissed(keys).filter(({ object }) => !this.#isAbandoned(object));
  }

  /** True for the object of a failed key creation. Its broker has deleted it, will do so, or reports that it cannot. */
  #isAbandoned({ tokenSerial: serial, ckaId, label }: UnknownObject): boolean {
    const { unfinished, claims } = this.#options;
    if (unfinished?.hasDeleted({ serial, ckaId, label }) === true) return true;
    return claims?.purposeOf({ serial, ckaId, label }) === 'removal';
  }

  #undismissed(keys?: readonly string[]): readonly Candidate[] {
    return this.#candidates(keys).filter(({ object }) => !this.isDismissed(object));
  }

  #candidates(keys: readonly string[] | undefined): readonly Candidate[] {
    const surveys = this.#surveys().filter(({ isEmpty }) => !isEmpty);
    if (surveys.length === 0) return [];
    return (keys ?? this.#options.catalog.names()).flatMap((key) =>
      surveys
        .flatMap((survey) => this.#candidatesOn(survey, key))
        .sort(
          ({ object: a }, { object: b }) =>
            a.version - b.version || a.tokenSerial.localeCompare(b.tokenSerial),
        ),
    );
  }

  #candidatesOn(survey: TokenSurvey, key: string): Candidate[] {
    const { token } = survey;
    return survey.of(key).flatMap((sighting) => {
      const { version, tokenSerial, ckaId, label, kind } = sighting;
      if (!this.#mayBeLost(key, sighting)) return [];
      if (this.#isOwned(token, ckaId, version)) return [];
      return { survey, sighting, object: { key, version, token, tokenSerial, ckaId, label, kind } };
    });
  }

  /**
   * True if the catalog lacks the number, or used it again without this token, which may have been unreachable. Other
   * duplicates are ordinary where brokers share a token.
   */
  #mayBeLost(key: string, { version, tokenSerial }: Sighting): boolean {
    const { catalog } = this.#options;
    const namesake = catalog.find(key, version);
    if (namesake === undefined) return true;
    const isOnToken = (one: KeyVersion): boolean =>
      everyObject(one).some((object) => object.tokenSerial === tokenSerial);
    if (isOnToken(namesake)) return false;
    // An adoption may leave out the object on one token.
    if (namesake.provenance === 'adopted') return false;
    return catalog.versions(key).some((one) => one.version < version && isOnToken(one));
  }

  #unownedClaim(token: TokenAdapter, object: FoundObject): LabelClaim | undefined {
    const claim = claimOf(object, profilesOf(this.#surveys()));
    if (claim === undefined || this.#isOwned(token, object.ckaId, claim.version)) return undefined;
    return claim;
  }

  #isOwned(token: TokenAdapter, ckaId: string, version: number): boolean {
    const { catalog, unfinished } = this.#options;
    if (unfinished?.has(ckaId, version) === true) return true;
    const owners = catalog.withCkaId(ckaId);
    if (!isShortId(ckaId)) return owners.length > 0;
    // A key on another token can have the same short CKA_ID by chance.
    return owners.flatMap(everyObject).some(({ tokenSerial }) => tokenSerial === token.knownSerial);
  }

  #isHolder(key: string, { token }: TokenSurvey): boolean {
    const objects = this.#options.catalog.versions(key).at(-1)?.objects ?? [];
    return objects.some(({ tokenSerial }) => tokenSerial === token.knownSerial);
  }

  #labelOn(survey: TokenSurvey, key: string, version: number): string | undefined {
    const holders = this.#surveys().filter((one) => this.#isHolder(key, one));
    return exactLabel(key, version, profilesOf(holders.includes(survey) ? holders : [survey]));
  }

  /** True if the next version may go to this token, and no search by label can find it there. */
  #needsListing(key: string, survey: TokenSurvey): boolean {
    if (this.#labelOn(survey, key, 1) !== undefined) return false;
    return this.#isHolder(key, survey) || this.#options.catalog.versions(key).length === 0;
  }

  #reachable(): readonly TokenSurvey[] {
    return this.#surveys().filter(({ token }) => isLoggedIn(token));
  }

  #surveys(): readonly TokenSurvey[] {
    return this.#options.keys.tokens.map((token) => this.#surveyOf(token));
  }

  #surveyOf(token: TokenAdapter): TokenSurvey {
    return this.#byToken.getOrInsertComputed(
      token,
      () => new TokenSurvey(token, (object) => this.#unownedClaim(token, object), this.#closing.signal),
    );
  }
}

function profilesOf(surveys: readonly TokenSurvey[]): LabelProfiles {
  return surveys.flatMap(({ token }) => profileOf(token) ?? []);
}

function ageOf({ since }: { readonly since: number }): number {
  return performance.now() - since;
}

/** Returns false if `work` is still running after `limitMs`, which may be infinite. */
async function endsWithin(work: Promise<void>, limitMs: number): Promise<boolean> {
  const late = Promise.withResolvers<boolean>();
  const timer = Number.isFinite(limitMs) ? setTimeout(late.resolve, Math.max(0, limitMs), false) : undefined;
  try {
    return await Promise.race([work.then(() => true), late.promise]);
  } finally {
    clearTimeout(timer);
  }
}
