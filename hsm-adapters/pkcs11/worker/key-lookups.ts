/** Binds keys and reads objects on pool sessions, in parallel with key use and administration. */

import { isDeepStrictEqual } from 'node:util';
import { SerialWork } from '../../../broker/base/serial-work.ts';
import { AdapterError, type ObjectAttributes, type ObjectPage, type ObjectQuery } from '../../adapter.ts';
import { CkrError, type ObjectHandle, type SessionHandle } from '../cryptoki/cryptoki.ts';
import { Turns } from '../cryptoki/turns.ts';
import { labelOf } from '../objects/labels.ts';
import { type Listing, listKeys } from '../objects/listing.ts';
import { refusal } from '../objects/new-objects.ts';
import { findOne } from '../objects/objects.ts';
import type { TokenObjects } from '../objects/token-objects.ts';
import { type Connection, isSessionEnded, KeyLocation } from '../sessions/connection.ts';
import type { PooledSession } from '../sessions/session-pool.ts';
import type { WorkerSession } from '../sessions/worker-session.ts';
import { walkObjects } from './object-walk.ts';
import type { RequestDispatcher } from './request-dispatcher.ts';

/** The share of the pool that look-ups may hold. The rest serves key use even while they wait for a key generation. */
const POOL_SHARE = 0.75;
/** On a device that runs one command at a time, more look-ups would only delay key use. */
const MAX_SERIALISED = 2;

interface Found {
  readonly handle: ObjectHandle;
  readonly attributes: ObjectAttributes;
}

interface RoundListing {
  readonly round: number;
  readonly epoch: number;
  readonly find: Promise<Listing | undefined>;
}

export class KeyLookups {
  readonly #objects: TokenObjects;
  readonly #dispatcher: RequestDispatcher;
  readonly #connection: Connection;
  readonly #lookups = new Turns(() => this.#width);
  /** Binds of a round leave one place free, so that a bind on demand does not queue behind them. */
  readonly #background = new Turns(() => Math.max(1, this.#width - 1));
  readonly #byRef = new SerialWork();
  #listed: RoundListing | undefined;

  constructor(objects: TokenObjects, dispatcher: RequestDispatcher, connection: Connection) {
    this.#objects = objects;
    this.#dispatcher = dispatcher;
    this.#connection = connection;
  }

  get #width(): number {
    const share = Math.max(1, Math.floor(this.#dispatcher.pool.limit * POOL_SHARE));
    return this.#objects.profile.sessions.threads === 'serialised' ? Math.min(share, MAX_SERIALISED) : share;
  }

  /** Runs the tasks of one reference in order of arrival. The first starts before this returns. */
  async inOrder<T>(ref: number, task: () => Promise<T>): Promise<T> {
    return await this.#byRef.inTurn(String(ref), task);
  }

  /** Throws KEY_MISSING_ON_TOKEN if no object matches, or KEY_UNUSABLE with the candidates if several do. */
  async bind(ref: number, query: ObjectQuery, given: Uint8Array | undefined): Promise<ObjectAttributes> {
    const listed = this.#listing(query.round);
    const listing = await listed?.find;
    const lookUp = () =>
      this.inSession(async (session) => {
        const { epoch } = this.#connection;
        try {
          const found =
            listed?.epoch === epoch ? await this.#readListed(session, listing, query, given) : undefined;
          return { epoch, ...(found ?? (await this.#find(session, query, given))) };
        } catch (error) {
          throw (await this.#objects.asRefusal(session, error)) ?? error;
        }
      });
    const { epoch, handle, attributes } = await this.#objects.translated(() =>
      query.round === undefined ? lookUp() : this.#background.run(lookUp),
    );
    const location = new KeyLocation(
      this.#connection,
      epoch,
      handle,
      this.#searchFor(query, given, attributes),
    );
    const { spec, usages, permitted } = attributes;
    this.#dispatcher.bind(
      ref,
      { handle, location, spec, usages, permitted },
      query.ckaId ?? attributes.ckaId,
    );
    return attributes;
  }

  /** Runs `read` on a pool session, and once more if that session had ended. */
  inSession<T>(read: (session: SessionHandle) => Promise<T>): Promise<T> {
    return this.#lookups.run(async () => {
      try {
        return await this.#borrow(read);
      } catch (error) {
        if (!isSessionEnded(error)) throw error;
        return await this.#borrow(read);
      }
    });
  }

  async #borrow<T>(read: (session: SessionHandle) => Promise<T>): Promise<T> {
    const { pool } = this.#dispatcher;
    const session = await new Promise<PooledSession<WorkerSession>>((granted, reject) =>
      pool.borrow({
        deadline: Number.POSITIVE_INFINITY,
        notSession: -1,
        granted,
        refused: (reason, cause) =>
          reject(
            reason === 'NO_SESSION'
              ? cause
              : new AdapterError(reason, 'no session is available for the look-up', { performed: 'no' }),
          ),
      }),
    );
    let result: T;
    try {
      await this.#connection.admit(session.handle);
      result = await read(session.handle.handle);
    } catch (error) {
      if (error instanceof AdapterError) pool.release(session);
      else this.#dispatcher.releaseAfter(session, error);
      throw error;
    }
    pool.release(session);
    return result;
  }

  /** Returns the next page of the token's objects. */
  async list(cursor: string): Promise<ObjectPage> {
    const { cryptoki, profile } = this.#objects;
    const page = await this.inSession((session) =>
      walkObjects(cryptoki, session, cursor, this.#connection.epoch),
    );
    const objects = page.objects.map((one) => ({ ...one, label: labelOf(one.label, one.ckaId, profile) }));
    return { ...page, objects };
  }

  async #find(session: SessionHandle, query: ObjectQuery, given: Uint8Array | undefined): Promise<Found> {
    const handle = await findOne(this.#objects.cryptoki, session, query, this.#objects.profile);
    return { handle, attributes: await this.#objects.read(session, handle, query.kind, given) };
  }

  /** Returns the search that identifies a bound key after a reconnect. */
  #searchFor(query: ObjectQuery, given: Uint8Array | undefined, bound: ObjectAttributes) {
    const identity = identityOf(bound);
    return async (session: SessionHandle): Promise<ObjectHandle> => {
      const { handle, attributes } = await this.#find(session, query, given).catch(async (error: unknown) => {
        // A reconnect that lost the login hides every key.
        if (error instanceof AdapterError) await this.#objects.cryptoki.requirePresent(session);
        throw error;
      });
      if (isDeepStrictEqual(identityOf(attributes), identity)) return handle;
      throw refusal('KEY_UNUSABLE', 'after a reconnect, the token holds another key under this name');
    };
  }

  /** Returns undefined if the listing is stale. If the token itself is failing, the search that follows fails too. */
  async #readListed(
    session: SessionHandle,
    listing: Listing | undefined,
    query: ObjectQuery,
    given: Uint8Array | undefined,
  ): Promise<Found | undefined> {
    const entry = listing?.(query);
    if (entry === undefined) return undefined;
    const { handle, beside } = entry;
    const attributes = await this.#objects.read(session, handle, query.kind, given, beside).catch(ignoreCkr);
    return attributes && { handle, attributes };
  }

  #listing(round: number | undefined): RoundListing | undefined {
    if (round === undefined) return undefined;
    if (this.#objects.profile.searchReadsAll !== true) return undefined;
    const { epoch } = this.#connection;
    if (this.#listed?.round === round && this.#listed.epoch === epoch) return this.#listed;
    // Without a listing, each bind searches and reports its own error.
    const find = listKeys(this.#objects.cryptoki, (read) => this.inSession(read)).catch(() => undefined);
    this.#listed = { round, epoch, find };
    return this.#listed;
  }
}

function identityOf({ ckaId, spec, publicKey }: ObjectAttributes): object {
  return { ckaId, spec, publicKey };
}

function ignoreCkr(error: unknown): undefined {
  if (!(error instanceof CkrError)) throw error;
  return undefined;
}
