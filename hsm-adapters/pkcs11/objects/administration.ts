/** Finds, restricts, generates, imports, replicates and destroys keys on one token. */

import {
  AdapterError,
  type NewObject,
  type ObjectAttributes,
  type ObjectQuery,
  type WrappedImport,
} from '../../adapter.ts';
import type { KeyPurpose, KeySpec } from '../../algorithms.ts';
import type { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import { CKA, CKO } from '../cryptoki/constants.ts';
import type { ObjectHandle, SessionHandle } from '../cryptoki/cryptoki.ts';
import { filterInTurn } from '../cryptoki/turns.ts';
import { holdsPublicKey, publicObjects } from './find-public-key.ts';
import { readNumber } from './key-types.ts';
import { narrow } from './narrowing.ts';
import { refusal, tokenObjectTemplate } from './new-objects.ts';
import { findObjects, findOne } from './objects.ts';
import { Replicas } from './replicas.ts';
import { keyType as typeOf } from './templates.ts';
import type { TokenObjects } from './token-objects.ts';
import { importWrapped } from './wrapped-import.ts';

/** Run one method at a time: the session budget has one session for them, and a creation first checks its CKA_ID. */
export class Administration {
  readonly replicas: Replicas;
  readonly #objects: TokenObjects;
  readonly #cryptoki: AsyncCryptoki;

  constructor(objects: TokenObjects) {
    this.#cryptoki = objects.cryptoki;
    this.#objects = objects;
    this.replicas = new Replicas(this.#objects);
  }

  /** Throws KEY_MISSING_ON_TOKEN if no object matches, or KEY_UNUSABLE with the candidates if several do. */
  async find(
    query: ObjectQuery,
  ): Promise<{ readonly handle: ObjectHandle; readonly attributes: ObjectAttributes }> {
    return await this.#objects.inSession(async (session) => {
      const handle = await findOne(this.#cryptoki, session, query, this.#objects.profile);
      return { handle, attributes: await this.#objects.read(session, handle, query.kind) };
    });
  }

  /** Returns the changed attributes. Throws KEY_UNUSABLE if the key or a public key object cannot be modified. */
  async narrow(query: ObjectQuery, purpose: KeyPurpose): Promise<readonly string[]> {
    if (this.#objects.profile.crossedUsages)
      throw refusal(
        'OPERATION_UNSUPPORTED',
        `${this.#objects.profile.name} does not keep separate usage flags`,
      );
    return await this.#objects.inSession(async (session) => {
      const handle = await findOne(this.#cryptoki, session, query, this.#objects.profile);
      const ckaId = (await this.#cryptoki.attribute(session, handle, CKA.ID)) ?? Buffer.alloc(0);
      const keyType = (await this.#cryptoki.optionalAttribute(session, handle, CKA.KEY_TYPE)) ?? undefined;
      const halves =
        query.kind === 'private' && keyType !== undefined
          ? await publicObjects(this.#cryptoki, session, ckaId, readNumber(keyType))
          : [];
      return await narrow(this.#cryptoki, session, handle, halves, purpose);
    });
  }

  async generate(object: NewObject): Promise<ObjectAttributes> {
    this.#objects.check(object, 'made');
    return await this.#objects.inSession((session) =>
      this.#objects.create(
        session,
        object,
        'generated',
        async () => (await this.#objects.generate(session, object, 'permanent')).key,
      ),
    );
  }

  async importWrapped(request: WrappedImport): Promise<ObjectAttributes> {
    return await importWrapped(this.#objects, request);
  }

  /** Destroys a key and its public key objects. Succeeds if the key does not exist. */
  async destroy(query: ObjectQuery): Promise<void> {
    await this.#objects.inSession(async (session) => {
      if (query.ckaId !== undefined && query.label !== undefined)
        return await this.#objects.destroyNew(session, query.ckaId, query.label);
      const found = await findObjects(this.#cryptoki, session, query);
      if (found.length === 0) {
        // Remove any orphaned public key object.
        if (query.ckaId !== undefined && query.kind === 'private')
          await this.#destroyPublic(session, query.ckaId);
        return;
      }
      const handle = await findOne(this.#cryptoki, session, query, this.#objects.profile);
      const ckaId = (await this.#cryptoki.attribute(session, handle, CKA.ID))?.toString('hex') ?? '';
      await this.#cryptoki.destroyObject(session, handle);
      if (query.kind === 'private' && ckaId !== '') await this.#destroyPublic(session, ckaId);
      if ((await findObjects(this.#cryptoki, session, query)).length > 0) {
        throw new AdapterError('INVARIANT_BROKEN', 'the object still exists after C_DestroyObject', {
          performed: 'unknown',
        });
      }
    });
  }

  /** Destroys by handle, so that no other key can match. The private key goes last, so that a retry can find it. */
  async destroyBound(
    spec: KeySpec,
    locate: (session: SessionHandle) => Promise<ObjectHandle>,
    publicKey: Uint8Array,
  ): Promise<void> {
    await this.#objects.inSession(async (session) => {
      const handle = await locate(session);
      const ckaId = (await this.#cryptoki.attribute(session, handle, CKA.ID)) ?? Buffer.alloc(0);
      const halves = async (): Promise<ObjectHandle[]> =>
        publicKey.length === 0
          ? []
          : await filterInTurn(await publicObjects(this.#cryptoki, session, ckaId, typeOf(spec)), (half) =>
              holdsPublicKey(this.#cryptoki, session, spec.type, half, publicKey),
            );
      const before = await halves();
      let isRefused = false;
      try {
        await this.#objects.destroyAll(session, before);
      } catch {
        // On Cloud KMS and YubiHSM 2, the public key is a view of the private key, and goes only with it.
        isRefused = true;
      }
      await this.#cryptoki.destroyObject(session, handle);
      if (isRefused) await this.#objects.destroyAll(session, await halves());
    });
  }

  async #destroyPublic(session: SessionHandle, ckaId: string): Promise<void> {
    const template = [{ type: CKA.CLASS, value: CKO.PUBLIC_KEY }, ...tokenObjectTemplate(ckaId)];
    await this.#objects.destroyAll(session, await this.#cryptoki.findObjects(session, template, 8));
  }
}
