/** The keys of a token by CKA_ID, read once: where each search reads every object, finding n keys one by one takes n² reads. */

import type { ObjectQuery } from '../../adapter.ts';
import { CKA, CKO } from '../cryptoki/constants.ts';
import type { Cryptoki, ObjectHandle, SessionHandle } from '../cryptoki/cryptoki.ts';

/** Of each class. The worker answers nobody while it lists: with more than so many, nothing is listed. */
const MAX_OBJECTS = 8192;

/** A key's one object and the public key objects of its CKA_ID; undefined: the listing has not exactly one, and a search says why. */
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
  // A list that is cut could hide a second object with the same CKA_ID.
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
