/** Finds, restricts, generates, imports, replicates and destroys keys on one token. */

import {
  AdapterError,
  type NewObject,
  type ObjectAttributes,
  type ObjectQuery,
  type WrappedImport,
} from '../../adapter.ts';
import type { KeyPurpose, KeySpec } from '../../algorithms.ts';
import type { Profile } from '../../profiles/profile.ts';
import { CKA, CKO } from '../cryptoki/constants.ts';
import {
  CkrError,
  type Cryptoki,
  type ObjectHandle,
  type SessionHandle,
  type SlotHandle,
} from '../cryptoki/cryptoki.ts';
import { holdsPublicKey, publicObjects } from './find-public-key.ts';
import { readNumber } from './key-types.ts';
import { type Listing, listKeys } from './listing.ts';
import { narrow } from './narrowing.ts';
import { refusal, tokenObjectTemplate } from './new-objects.ts';
import { findObjects, findOne } from './objects.ts';
import { Replicas } from './replicas.ts';
import { keyType as typeOf } from './templates.ts';
import { TokenObjects } from './token-objects.ts';
import { importWrapped } from './wrapped-import.ts';

export class Administration {
  readonly replicas: Replicas;
  readonly #objects: TokenObjects;
  readonly #cryptoki: Cryptoki;
  #listed: { readonly round: number; readonly find: Listing } | undefined;

  constructor(cryptoki: Cryptoki, slot: SlotHandle, profile: Profile) {
    this.#cryptoki = cryptoki;
    this.#objects = new TokenObjects(cryptoki, slot, profile);
    this.replicas = new Replicas(this.#objects);
  }

  /** Throws KEY_MISSING_ON_TOKEN if no object matches, or KEY_UNUSABLE with the candidates if several do. */
  find(
    query: ObjectQuery,
    givenPublicKey?: Uint8Array,
  ): { readonly handle: ObjectHandle; readonly attributes: ObjectAttributes } {
    return this.#objects.inSession((session) => {
      try {
        const { handle, beside } = this.#listing(session, query.round)?.(query) ?? {};
        if (handle !== undefined)
          return {
            handle,
            attributes: this.#objects.read(session, handle, query.kind, givenPublicKey, beside),
          };
      } catch (error) {
        // The listing may be stale, so fall back to a search. If the token itself is failing, the search fails too.
        if (!(error instanceof CkrError)) throw error;
      }
      const handle = findOne(this.#cryptoki, session, query);
      return { handle, attributes: this.#objects.read(session, handle, query.kind, givenPublicKey) };
    });
  }

  #listing(session: SessionHandle, round: number | undefined): Listing | undefined {
    if (round === undefined || this.#objects.profile.searchReadsAll !== true) return undefined;
    if (this.#listed?.round !== round) this.#listed = { round, find: listKeys(this.#cryptoki, session) };
    return this.#listed.find;
  }

  /** Returns the changed attributes. Throws KEY_UNUSABLE if the key or a public key object cannot be modified. */
  narrow(query: ObjectQuery, purpose: KeyPurpose): readonly string[] {
    if (this.#objects.profile.crossedUsages)
      throw refusal(
        'OPERATION_UNSUPPORTED',
        `${this.#objects.profile.name} does not keep separate usage flags`,
      );
    return this.#objects.inSession((session) => {
      const handle = findOne(this.#cryptoki, session, query);
      const ckaId = this.#cryptoki.attribute(session, handle, CKA.ID) ?? Buffer.alloc(0);
      const keyType = this.#cryptoki.optionalAttribute(session, handle, CKA.KEY_TYPE) ?? undefined;
      const halves =
        query.kind === 'private' && keyType !== undefined
          ? publicObjects(this.#cryptoki, session, ckaId, readNumber(keyType))
          : [];
      return narrow(this.#cryptoki, session, handle, halves, purpose);
    });
  }

  generate(object: NewObject): ObjectAttributes {
    this.#objects.check(object, 'made');
    return this.#objects.inSession((session) =>
      this.#objects.create(
        session,
        object,
        'generated',
        () => this.#objects.generate(session, object, 'permanent').key,
      ),
    );
  }

  importWrapped(request: WrappedImport): ObjectAttributes {
    return importWrapped(this.#objects, request);
  }

  /** Destroys a key and its public key objects. Succeeds if the key does not exist. */
  destroy(query: ObjectQuery): void {
    this.#objects.inSession((session) => {
      if (query.ckaId !== undefined && query.label !== undefined)
        return this.#objects.destroyNew(session, query.ckaId, query.label);
      const found = findObjects(this.#cryptoki, session, query);
      if (found.length === 0) {
        // Remove any orphaned public key object.
        if (query.ckaId !== undefined && query.kind === 'private') this.#destroyPublic(session, query.ckaId);
        return;
      }
      const handle = findOne(this.#cryptoki, session, query);
      const ckaId = this.#cryptoki.attribute(session, handle, CKA.ID)?.toString('hex') ?? '';
      this.#cryptoki.destroyObject(session, handle);
      if (query.kind === 'private' && ckaId !== '') this.#destroyPublic(session, ckaId);
      if (findObjects(this.#cryptoki, session, query).length > 0) {
        throw new AdapterError('INVARIANT_BROKEN', 'the object still exists after C_DestroyObject', {
          performed: 'unknown',
        });
      }
    });
  }

  /** Destroys by handle, so that no other key can match. The private key goes last, so that a retry can find it. */
  destroyBound(
    bound: { readonly handle: ObjectHandle; readonly spec: KeySpec } | undefined,
    publicKey: Uint8Array,
  ): void {
    if (bound === undefined)
      throw new AdapterError('KEY_MISSING_ON_TOKEN', 'no object is bound to this reference', {
        performed: 'no',
      });
    const { handle, spec } = bound;
    this.#objects.inSession((session) => {
      const ckaId = this.#cryptoki.attribute(session, handle, CKA.ID) ?? Buffer.alloc(0);
      const halves = (): ObjectHandle[] =>
        publicKey.length === 0
          ? []
          : publicObjects(this.#cryptoki, session, ckaId, typeOf(spec)).filter((half) =>
              holdsPublicKey(this.#cryptoki, session, spec.type, half, publicKey),
            );
      const before = halves();
      let isRefused = false;
      try {
        this.#objects.destroyAll(session, before);
      } catch {
        // On Cloud KMS and YubiHSM 2, the public key is a view of the private key, and goes only with it.
        isRefused = true;
      }
      this.#cryptoki.destroyObject(session, handle);
      if (isRefused) this.#objects.destroyAll(session, halves());
    });
  }

  #destroyPublic(session: SessionHandle, ckaId: string): void {
    const template = [{ type: CKA.CLASS, value: CKO.PUBLIC_KEY }, ...tokenObjectTemplate(ckaId)];
    this.#objects.destroyAll(session, this.#cryptoki.findObjects(session, template, 8));
  }
}
