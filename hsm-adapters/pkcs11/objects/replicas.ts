/** Replicates a key by generating it on one token and wrapping it for each of the others. */

import { commandName } from '../../../broker/common/command-hint.ts';
import { AdapterError, type NewObject, type ObjectAttributes, type WrappedReplica } from '../../adapter.ts';
import type { KeySpec } from '../../algorithms.ts';
import {
  type Cryptoki,
  type Mechanism,
  mechanism,
  type ObjectHandle,
  type SessionHandle,
} from '../cryptoki/cryptoki.ts';
import { RSA_OAEP_SHA1 } from '../cryptoki/mechanisms.ts';
import { openForObjects } from '../sessions/token-access.ts';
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
  readonly #cryptoki: Cryptoki;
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

  openTransport(): { readonly transport: number; readonly publicKey: Uint8Array } {
    if (this.#transports.size >= MAX_TRANSPORTS) {
      throw new AdapterError('SESSION_LIMIT', `${MAX_TRANSPORTS} replica transports are open`, {
        performed: 'no',
      });
    }
    return this.#objects.translated(() => {
      const session = openForObjects(this.#cryptoki, this.#objects.slot);
      try {
        const templates = transportTemplates(TRANSPORT_BITS, this.#objects.profile);
        const pair = this.#cryptoki.generateKeyPair(
          session,
          generationMechanism({ type: 'rsa', modulusBits: TRANSPORT_BITS }),
          templates.publicKey,
          templates.privateKey,
        );
        this.#objects.requireTemporary(session, pair.privateKey, pair.publicKey);
        const publicKey = readPublicKey(this.#cryptoki, session, 'rsa', pair.publicKey);
        const transport = this.#nextTransport;
        this.#nextTransport += 1;
        this.#transports.set(transport, { session, privateKey: pair.privateKey });
        return { transport, publicKey };
      } catch (error) {
        this.#cryptoki.closeSession(session);
        if (!isTemplateRefusal(error)) throw error;
        throw new AdapterError(
          'OPERATION_UNSUPPORTED',
          `the token refused the transport key (${error.message}), and replication needs session keys: run ${commandName('doctor')}, or create the key on one token with --token`,
          { performed: 'no', ckr: error.name, cause: error },
        );
      }
    });
  }

  closeTransport(transport: number): void {
    const open = this.#transports.get(transport);
    if (open === undefined) return;
    this.#transports.delete(transport);
    this.#objects.translated(() => this.#cryptoki.closeSession(open.session));
  }

  generate(
    object: NewObject,
    destinations: readonly Uint8Array[],
  ): { readonly attributes: ObjectAttributes; readonly replicas: readonly WrappedReplica[] } {
    this.#objects.check(object, 'made');
    const kwp = this.#keyWrap(object.spec);
    return this.#objects.inSession((session) => {
      const { key, publicKey } = this.#generateExtractable(session, object);
      const replicas = destinations.map((destination) => {
        const transport = this.#importTransport(session, destination);
        const carrier = this.#generateKek(session, 'wrapping');
        const wrappedKek = this.#cryptoki.wrapKey(
          session,
          TRANSPORT_MECHANISM,
          transport,
          carrier,
          MAX_WRAPPED_BYTES,
        );
        const wrapped = this.#cryptoki.wrapKey(session, kwp, carrier, key, MAX_WRAPPED_BYTES);
        this.#cryptoki.destroyObject(session, carrier);
        this.#cryptoki.destroyObject(session, transport);
        return { wrappedKek: new Uint8Array(wrappedKek), wrappedKey: packReplica(publicKey, wrapped) };
      });
      // The source also stores its copy by unwrapping, so that this copy is non-extractable too.
      const carrier = this.#generateKek(session, 'local');
      const wrapped = this.#cryptoki.wrapKey(session, kwp, carrier, key, MAX_WRAPPED_BYTES);
      this.#cryptoki.destroyObject(session, key);
      const attributes = this.#unwrapToToken(session, object, kwp, carrier, wrapped, publicKey);
      this.#cryptoki.destroyObject(session, carrier);
      return { attributes, replicas };
    });
  }

  /** Unwraps a replica. Closes the transport, even on failure. */
  receive(transport: number, object: NewObject, replica: WrappedReplica): ObjectAttributes {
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
      return this.#objects.translated(() => {
        const carrier = this.#cryptoki.unwrapKey(
          open.session,
          TRANSPORT_MECHANISM,
          open.privateKey,
          Buffer.from(replica.wrappedKek),
          kekTemplate('unwrapping', this.#objects.profile),
        );
        this.#objects.requireTemporary(open.session, carrier);
        const attributes = this.#unwrapToToken(open.session, object, kwp, carrier, wrapped, publicKey);
        this.#cryptoki.destroyObject(open.session, carrier);
        return attributes;
      });
    } finally {
      this.closeTransport(transport);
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

  #generateExtractable(
    session: SessionHandle,
    object: NewObject,
  ): { key: ObjectHandle; publicKey: Uint8Array } {
    const { key, publicKey: half } = this.#objects.generate(session, object, 'travelling');
    if (half === undefined) return { key, publicKey: new Uint8Array(0) };
    const publicKey = readPublicKey(this.#cryptoki, session, object.spec.type, half);
    this.#cryptoki.destroyObject(session, half);
    return { key, publicKey };
  }

  #generateKek(session: SessionHandle, role: 'wrapping' | 'local'): ObjectHandle {
    const how = generationMechanism({ type: 'aes', bytes: 32 });
    const template = kekTemplate(role, this.#objects.profile);
    return this.#objects.requireTemporary(session, this.#cryptoki.generateKey(session, how, template));
  }

  #importTransport(session: SessionHandle, spki: Uint8Array): ObjectHandle {
    const material = readMaterial(spki);
    if (material.type !== 'rsa' || material.modulusBits < TRANSPORT_BITS) {
      throw refusal(
        'REQUEST_INVALID',
        `a replica transport key must be RSA with at least ${TRANSPORT_BITS} bits`,
      );
    }
    const template = transportPublicTemplate(material.modulus, material.exponent, this.#objects.profile);
    return this.#objects.requireTemporary(session, this.#cryptoki.createObject(session, template));
  }

  /** Unwraps a key into a non-extractable token object, and creates its public key object. */
  #unwrapToToken(
    session: SessionHandle,
    object: NewObject,
    how: Mechanism,
    carrier: ObjectHandle,
    wrapped: Buffer,
    publicKey: Uint8Array,
  ): ObjectAttributes {
    const material = isSecret(object.spec) ? undefined : readMaterial(publicKey);
    if (material !== undefined && material.type !== object.spec.type) {
      throw refusal(
        'REQUEST_INVALID',
        `a public key of type ${material.type} does not match a key of type ${object.spec.type}`,
      );
    }
    if (material === undefined) checkWrappedLength(object, wrapped.length);
    return this.#objects.create(session, object, 'unwrapped', () => {
      const template =
        material === undefined
          ? secretTemplate(object, 'permanent', this.#objects.profile, 'unwrapped')
          : privateTemplate(object, 'permanent', this.#objects.profile);
      const key = this.#cryptoki.unwrapKey(session, how, carrier, wrapped, template);
      if (material !== undefined) {
        this.#cryptoki.createObject(session, publicObjectTemplate(object, material, this.#objects.profile));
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
