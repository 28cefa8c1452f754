/** Indexes a token's keys by CKA_ID, to avoid n² reads for n keys on modules where every search reads every object. */

import type { ObjectQuery } from '../../adapter.ts';
import type { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import { CKA, CKO } from '../cryptoki/constants.ts';
import type { ObjectHandle, SessionHandle } from '../cryptoki/cryptoki.ts';
import { mapInTurn } from '../cryptoki/turns.ts';

/** The limit per object class. A token that reaches this limit is not indexed. */
const MAX_OBJECTS = 8192;
/** A request may wait for a bind of the round, so binds wait only for an index of at most this many objects. */
const MAX_AWAITED = 32;

/** Returns undefined unless exactly one key matches. The caller then searches, which gives the precise error. */
export type Listing = (
  query: ObjectQuery,
) => { readonly handle: ObjectHandle; readonly beside: readonly ObjectHandle[] } | undefined;

/** Lends a session for the duration of `read`. */
export type InSession = <T>(read: (session: SessionHandle) => Promise<T>) => Promise<T>;

/** Borrows a session for each step, so that no other request waits for the whole listing. @throws CkrError */
export async function listKeys(cryptoki: AsyncCryptoki, inSession: InSession): Promise<Listing> {
  const classes = await mapInTurn([CKO.PRIVATE_KEY, CKO.SECRET_KEY, CKO.PUBLIC_KEY], (value) => {
    const template = [
      { type: CKA.CLASS, value },
      { type: CKA.TOKEN, value: true },
    ];
    return inSession((session) => cryptoki.findObjects(session, template, MAX_OBJECTS));
  });
  // A truncated list could hide a duplicate CKA_ID.
  if (classes.some(({ length }) => length === MAX_OBJECTS)) return () => undefined;
  const indexing = indexKeys(cryptoki, inSession, classes);
  if (classes.flat().length <= MAX_AWAITED) return await indexing;
  // Binds search until the index is ready, and also if it fails.
  let index: Listing | undefined;
  void Promise.allSettled([indexing]).then(([result]) => {
    if (result.status === 'fulfilled') index = result.value;
  });
  return (query) => index?.(query);
}

async function indexKeys(
  cryptoki: AsyncCryptoki,
  inSession: InSession,
  classes: readonly (readonly ObjectHandle[])[],
): Promise<Listing> {
  const [privates, secrets, publics] = await mapInTurn(classes, async (handles) => {
    const ids = await mapInTurn(handles, (handle) =>
      inSession((session) => cryptoki.attribute(session, handle, CKA.ID)),
    );
    return Map.groupBy(handles, (_, at) => ids[at]?.toString('hex'));
  });
  return ({ ckaId = '', kind }) => {
    const [handle, another] = (kind === 'private' ? privates : secrets)?.get(ckaId) ?? [];
    if (ckaId === '' || handle === undefined || another !== undefined) return undefined;
    return { handle, beside: publics?.get(ckaId) ?? [] };
  };
}
