/** Replicates a key by generating it on one token and wrapping it for each of the others. */

import { commandName } from '../../../broker/base/command-hint.ts';
import { AdapterError, type NewObject, type ObjectAttributes, type WrappedReplica } from '../../adapter.ts';
import type { KeySpec } from '../../algorithms.ts';
import type { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import { type Mechanism, mechanism, type ObjectHandle, type SessionHandle } from '../cryptoki/cryptoki.ts';
import { RSA_OAEP_SHA1 } from '../cryptoki/mechanisms.ts';
import { mapInTurn } from '../cryptoki/turns.ts';
import { readPublicKey } from './find-public-key.ts';
import { checkWrappedLength, packReplica, readMaterial, refusal, unpackReplica } from './new-objects.ts';
import {
  generationMechanism,
  isSecret,
  kekTemplate,
  privateTemplate,
  publicObjectTemplate,
  secretTemplate,
  transportPublicTemplate,
  transportTemplates,
} from './templates.ts';
import { isTemplateRefusal, type TokenObjects } from './token-objects.ts';

export class Replicas {
  readonly #objects: TokenObjects;
  readonly #cryptoki: AsyncCryptoki;
  /** The open RSA transport keys, each with the session that owns it. */
  readonly #transports = new Map<
    number,
    { readonly session: SessionHandle; readonly privateKey: ObjectHandle }
  >();
  #nextTransport = 1;

  constructor(objects: TokenObjects) {
    this.#objects = objects;
    this.#cryptoki = objects.cryptoki;
  }

  async openTransport(): Promise<{ readonly transport: number; readonly publicKey: Uint8Array }> {
    if (this.#transports.size >= MAX_TRANSPORTS) {
      throw new AdapterError('SESSION_LIMIT', `${MAX_TRANSPORTS} replica transports are open`, {
        performed: 'no',
      });
    }
    return await this.#objects.translated(async () => {
      const session = await this.#objects.openSession('read-write');
      try {
        const templates = transportTemplates(TRANSPORT_BITS, this.#objects.profile);
        const pair = await this.#cryptoki.generateKeyPair(
          session,
          generationMechanism({ type: 'rsa', modulusBits: TRANSPORT_BITS }),
          templates.publicKey,
          templates.privateKey,
        );
        await this.#objects.requireTemporary(session, pair.privateKey, pair.publicKey);
        const publicKey = await readPublicKey(this.#cryptoki, session, 'rsa', pair.publicKey);
        const transport = this.#nextTransport;
        this.#nextTransport += 1;
        this.#transports.set(transport, { session, privateKey: pair.privateKey });
        return { transport, publicKey };
      } catch (error) {
        await this.#cryptoki.closeSession(session);
        if (!isTemplateRefusal(error)) throw error;
        throw new AdapterError(
          'OPERATION_UNSUPPORTED',
          `the token refused the transport key (${error.message}), and replication needs session keys: run ${commandName('doctor')}, or create the key on one token`,
          { performed: 'no', ckr: error.name, cause: error },
        );
      }
    });
  }

  async closeTransport(transport: number): Promise<void> {
    const open = this.#transports.get(transport);
    if (open === undefined) return;
    this.#transports.delete(transport);
    await this.#objects.translated(() => this.#cryptoki.closeSession(open.session));
  }

  async generate(
    object: NewObject,
    destinations: readonly Uint8Array[],
  ): Promise<{ readonly attributes: ObjectAttributes; readonly replicas: readonly WrappedReplica[] }> {
    this.#objects.check(object, 'made');
    const kwp = this.#keyWrap(object.spec);
    return await this.#objects.inSession(async (session) => {
      const { key, publicKey } = await this.#generateExtractable(session, object);
      const replicas = await mapInTurn(destinations, async (destination) => {
        const transport = await this.#importTransport(session, destination);
        const carrier = await this.#generateKek(session, 'wrapping');
        const wrappedKek = await this.#cryptoki.wrapKey(
          session,
          TRANSPORT_MECHANISM,
          transport,
          carrier,
          MAX_WRAPPED_BYTES,
        );
        const wrapped = await this.#cryptoki.wrapKey(session, kwp, carrier, key, MAX_WRAPPED_BYTES);
        await this.#cryptoki.destroyObject(session, carrier);
        await this.#cryptoki.destroyObject(session, transport);
        return { wrappedKek: new Uint8Array(wrappedKek), wrappedKey: packReplica(publicKey, wrapped) };
      });
      // The source also stores its copy by unwrapping, so that this copy is non-extractable too.
      const carrier = await this.#generateKek(session, 'local');
      const wrapped = await this.#cryptoki.wrapKey(session, kwp, carrier, key, MAX_WRAPPED_BYTES);
      await this.#cryptoki.destroyObject(session, key);
      const attributes = await this.#unwrapToToken(session, object, kwp, carrier, wrapped, publicKey);
      await this.#cryptoki.destroyObject(session, carrier);
      return { attributes, replicas };
    });
  }

  /** Unwraps a replica. Closes the transport, even on failure. */
  async receive(transport: number, object: NewObject, replica: WrappedReplica): Promise<ObjectAttributes> {
    const open = this.#transports.get(transport);
    if (open === undefined) {
      throw new AdapterError('REQUEST_INVALID', `replica transport ${transport} is not open`, {
        performed: 'no',
      });
    }
    try {
      this.#objects.check(object, 'imported');
      const kwp = this.#keyWrap(object.spec);
      const { publicKey, wrapped } = unpackReplica(replica.wrappedKey);
      return await this.#objects.translated(async () => {
        const carrier = await this.#cryptoki.unwrapKey(
          open.session,
          TRANSPORT_MECHANISM,
          open.privateKey,
          Buffer.from(replica.wrappedKek),
          kekTemplate('unwrapping', this.#objects.profile),
        );
        await this.#objects.requireTemporary(open.session, carrier);
        const attributes = await this.#unwrapToToken(open.session, object, kwp, carrier, wrapped, publicKey);
        await this.#cryptoki.destroyObject(open.session, carrier);
        return attributes;
      });
    } finally {
      await this.closeTransport(transport);
    }
  }

  #keyWrap(spec: KeySpec): Mechanism {
    const { aesKwp, wraps } = this.#objects.profile.keyWrap;
    if (!wraps.includes(spec.type)) {
      throw refusal(
        'OPERATION_UNSUPPORTED',
        `${this.#objects.profile.name} does not wrap keys of type ${spec.type}`,
      );
    }
    if (aesKwp === undefined || !this.#objects.mechanisms.has(aesKwp)) {
      throw refusal('OPERATION_UNSUPPORTED', 'the token has no AES key wrap with padding');
    }
    return mechanism(aesKwp);
  }

  async #generateExtractable(
    session: SessionHandle,
    object: NewObject,
  ): Promise<{ key: ObjectHandle; publicKey: Uint8Array }> {
    const { key, publicKey: half } = await this.#objects.generate(session, object, 'travelling');
    if (half === undefined) return { key, publicKey: new Uint8Array(0) };
    const publicKey = await readPublicKey(this.#cryptoki, session, object.spec.type, half);
    await this.#cryptoki.destroyObject(session, half);
    return { key, publicKey };
  }

  async #generateKek(session: SessionHandle, role: 'wrapping' | 'local'): Promise<ObjectHandle> {
    const how = generationMechanism({ type: 'aes', bytes: 32 });
    const template = kekTemplate(role, this.#objects.profile);
    return await this.#objects.requireTemporary(
      session,
      await this.#cryptoki.generateKey(session, how, template),
    );
  }

  async #importTransport(session: SessionHandle, spki: Uint8Array): Promise<ObjectHandle> {
    const material = readMaterial(spki);
    if (material.type !== 'rsa' || material.modulusBits < TRANSPORT_BITS) {
      throw refusal(
        'REQUEST_INVALID',
        `a replica transport key must be RSA with at least ${TRANSPORT_BITS} bits`,
      );
    }
    const template = transportPublicTemplate(material.modulus, material.exponent, this.#objects.profile);
    return await this.#objects.requireTemporary(
      session,
      await this.#cryptoki.createObject(session, template),
    );
  }

  /** Unwraps a key into a non-extractable token object, and creates its public key object. */
  async #unwrapToToken(
    session: SessionHandle,
    object: NewObject,
    how: Mechanism,
    carrier: ObjectHandle,
    wrapped: Buffer,
    publicKey: Uint8Array,
  ): Promise<ObjectAttributes> {
    const material = isSecret(object.spec) ? undefined : readMaterial(publicKey);
    if (material !== undefined && material.type !== object.spec.type) {
      throw refusal(
        'REQUEST_INVALID',
        `a public key of type ${material.type} does not match a key of type ${object.spec.type}`,
      );
    }
    if (material === undefined) checkWrappedLength(object, wrapped.length);
    return await this.#objects.create(session, object, 'unwrapped', async () => {
      const template =
        material === undefined
          ? secretTemplate(object, 'permanent', this.#objects.profile, 'unwrapped')
          : privateTemplate(object, 'permanent', this.#objects.profile);
      const key = await this.#cryptoki.unwrapKey(session, how, carrier, wrapped, template);
      if (material !== undefined) {
        await this.#cryptoki.createObject(
          session,
          publicObjectTemplate(object, material, this.#objects.profile),
        );
      }
      return key;
    });
  }
}

/** SHA-1 in OAEP does not weaken a one-time KEK in transit, though a stronger hash is preferable where supported. */
const TRANSPORT_MECHANISM = RSA_OAEP_SHA1;
const TRANSPORT_BITS = 3072;
const MAX_TRANSPORTS = 4;
/** A wrapped RSA-4096 private key in PKCS #8 takes about 2,400 bytes. */
const MAX_WRAPPED_BYTES = 8192;
