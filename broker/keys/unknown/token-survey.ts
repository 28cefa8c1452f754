/** Remembers the objects on one token that are labelled as key versions and that no key owns. */

import { AdapterError, type ObjectQuery, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { messageOf } from '../../base/unknown.ts';
import { isLoggedIn } from '../token-keys.ts';
import { alphanumericOf, type LabelClaim, namesKey } from './version-labels.ts';

export interface FoundObject {
  /** Empty if a search by label matched, but could not read one single object. The next listing replaces it. */
  readonly ckaId: string;
  readonly label: string;
  readonly kind: ObjectQuery['kind'];
}

export interface Sighting extends FoundObject, LabelClaim {
  readonly tokenSerial: string;
  /** `performance.now()` at the first sighting. */
  readonly since: number;
}

/** A module may crash on a foreign object, so failed listings back off across logins. */
const FIRST_RETRY_MS = 5000;
const LAST_RETRY_MS = 24 * 3_600_000;
/** Look-ups run concurrently, so they take turns through a reserved range of object references. */
const FIRST_REF = 0xfffe_0000;
const REFS = 0x1_0000;

export class TokenSurvey {
  readonly token: TokenAdapter;
  /** The running listing. `done` never rejects. */
  listing: { readonly since: number; readonly done: Promise<void> } | undefined;
  /** Why the last listing failed. */
  failure: string | undefined;
  /** The token's serial at the last complete listing. */
  listedSerial: string | undefined;
  readonly #unownedClaim: (object: FoundObject) => LabelClaim | undefined;
  readonly #closed: AbortSignal;
  readonly #byStem = new Map<string, Map<string, Sighting>>();
  /** The lengths of the stems that may be only the end of a name. */
  readonly #cutLengths = new Set<number>();
  #listedLogin: number | undefined;
  #retryAt = 0;
  #retryMs = FIRST_RETRY_MS;
  #lookups = 0;

  constructor(
    token: TokenAdapter,
    unownedClaim: (object: FoundObject) => LabelClaim | undefined,
    closed: AbortSignal,
  ) {
    this.token = token;
    this.#unownedClaim = unownedClaim;
    this.#closed = closed;
  }

  get isEmpty(): boolean {
    return this.#byStem.size === 0;
  }

  all(): readonly Sighting[] {
    return [...this.#byStem.values()].flatMap((sightings) => [...sightings.values()]);
  }

  /** Sightings outlast a login, so that a token's outage releases neither a number nor a held rotation. */
  of(key: string): readonly Sighting[] {
    const stems = [key, alphanumericOf(key)].flatMap((name) => [
      name,
      ...[...this.#cutLengths].map((length) => name.slice(-length)),
    ]);
    return [...new Set(stems)]
      .flatMap((stem) => [...(this.#byStem.get(stem)?.values() ?? [])])
      .filter((sighting) => namesKey(sighting, key));
  }

  /** Starts this login's listing, unless it has run. */
  listIfDue(): void {
    if (!isLoggedIn(this.token)) return;
    if (this.#listedLogin === this.token.loginGeneration) return;
    if (performance.now() >= this.#retryAt) void this.list();
  }

  /** Starts a listing, or joins the running one. Never rejects; see `failure`. */
  list(): Promise<void> {
    this.listing ??= {
      since: performance.now(),
      done: this.#list().finally(() => {
        this.listing = undefined;
      }),
    };
    return this.listing.done;
  }

  /** Searches for one label. A token that fails is left to its next listing. Never rejects. */
  async lookUp(label: string, kind: FoundObject['kind']): Promise<void> {
    try {
      this.#note({ label, kind, ckaId: await this.#find({ label, kind }) });
    } catch (error) {
      if (hasReason(error, 'KEY_MISSING_ON_TOKEN')) return;
      // A token that refuses to search for a label has no object with it.
      if (hasReason(error, 'OPERATION_UNSUPPORTED')) return;
      if (hasReason(error, 'KEY_UNUSABLE')) this.#note({ label, kind, ckaId: '' });
      this.#listedLogin = undefined;
    }
  }

  /** Forgets the object if the token says that it is gone. Never rejects. */
  async recheck(sighting: Sighting): Promise<void> {
    const { ckaId, label, kind } = sighting;
    await this.#find(ckaId === '' ? { label, kind } : { ckaId, kind }).catch((error: unknown) => {
      if (hasReason(error, 'KEY_MISSING_ON_TOKEN')) this.#forget(sighting);
    });
  }

  async #find(query: ObjectQuery): Promise<string> {
    const ref = FIRST_REF + (this.#lookups++ % REFS);
    const { ckaId } = await this.token.administration.bind(ref, query);
    this.token.administration.release(ref);
    return ckaId;
  }

  async #list(): Promise<void> {
    this.#listedLogin = this.token.loginGeneration;
    const gone = new Set(this.all());
    try {
      for await (const object of this.#keysOnToken()) {
        const sighting = this.#note(object);
        if (sighting !== undefined) gone.delete(sighting);
      }
    } catch (error) {
      this.failure = messageOf(error);
      this.#listedLogin = undefined;
      this.#retryAt = performance.now() + this.#retryMs;
      this.#retryMs = Math.min(4 * this.#retryMs, LAST_RETRY_MS);
      return;
    }
    for (const sighting of gone) this.#forget(sighting);
    this.listedSerial = this.token.knownSerial;
    this.failure = undefined;
    this.#retryAt = 0;
    this.#retryMs = FIRST_RETRY_MS;
  }

  async *#keysOnToken(): AsyncGenerator<FoundObject> {
    let cursor = '';
    do {
      this.#closed.throwIfAborted();
      const page = await this.token.administration.list(cursor);
      for (const { kind, ckaId, label } of page.objects) {
        // A listing follows the order of `OBJECT_KINDS`, so only public objects remain.
        if (kind !== 'private-key' && kind !== 'secret-key') return;
        yield { ckaId, label, kind: kind === 'private-key' ? 'private' : 'secret' };
      }
      cursor = page.cursor;
    } while (cursor !== '');
  }

  #note(object: FoundObject): Sighting | undefined {
    const claim = this.#unownedClaim(object);
    if (claim === undefined) return undefined;
    const fresh = {
      ...object,
      ...claim,
      tokenSerial: this.token.info?.serial ?? '',
      since: performance.now(),
    };
    const sightings = this.#byStem.get(claim.stem) ?? new Map<string, Sighting>();
    const sighting = sightings.get(idOf(fresh)) ?? fresh;
    this.#byStem.set(claim.stem, sightings.set(idOf(sighting), sighting));
    if (claim.mayBeCut) this.#cutLengths.add(claim.stem.length);
    return sighting;
  }

  #forget(sighting: Sighting): void {
    const sightings = this.#byStem.get(sighting.stem);
    sightings?.delete(idOf(sighting));
    if (sightings?.size === 0) this.#byStem.delete(sighting.stem);
  }
}

function idOf({ kind, ckaId, label, tokenSerial }: Sighting): string {
  return `${kind} ${ckaId} ${label} ${tokenSerial}`;
}

function hasReason(error: unknown, reason: AdapterError['reason']): boolean {
  return error instanceof AdapterError && error.reason === reason;
}
