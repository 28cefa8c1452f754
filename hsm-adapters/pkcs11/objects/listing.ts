/** Indexes a token's keys by CKA_ID, to avoid n² reads for n keys on modules where every search reads every object. */

import type { ObjectQuery } from '../../adapter.ts';
import { CKA, CKO } from '../cryptoki/constants.ts';
import type { Cryptoki, ObjectHandle, SessionHandle } from '../cryptoki/cryptoki.ts';

/** The limit per object class. Listing blocks the worker, so a token that reaches this limit is not indexed. */
const MAX_OBJECTS = 8192;

/** Returns undefined unless exactly one key matches. The caller then searches, which gives the precise error. */
export type Listing = (
  query: ObjectQuery,
) => { readonly handle: ObjectHandle; readonly beside: readonly ObjectHandle[] } | undefined;

/** @throws CkrError */
export function listKeys(cryptoki: Cryptoki, session: SessionHandle): Listing {
  const classes = [CKO.PRIVATE_KEY, CKO.SECRET_KEY, CKO.PUBLIC_KEY].map((value) =>
    cryptoki.findObjects(
      session,
      [
        { type: CKA.CLASS, value },
        { type: CKA.TOKEN, value: true },
      ],
      MAX_OBJECTS,
    ),
  );
  // A truncated list could hide a duplicate CKA_ID.
  if (classes.some(({ length }) => length === MAX_OBJECTS)) return () => undefined;
  const [privates, secrets, publics] = classes.map((handles) =>
    Map.groupBy(handles, (handle) => cryptoki.attribute(session, handle, CKA.ID)?.toString('hex')),
  );
  return ({ ckaId = '', kind }) => {
    const [handle, another] = (kind === 'private' ? privates : secrets)?.get(ckaId) ?? [];
    if (ckaId === '' || handle === undefined || another !== undefined) return undefined;
    return { handle, beside: publics?.get(ckaId) ?? [] };
  };
}
