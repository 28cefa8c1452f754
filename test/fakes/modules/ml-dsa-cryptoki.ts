import { generateKeyPairSync, type KeyObject, randomFillSync, sign } from 'node:crypto';
import { ckr } from '../../../hsm-adapters/pkcs11/cryptoki/ckr.ts';
import { CKA, CKM, CKO, CKP_ML_DSA } from '../../../hsm-adapters/pkcs11/cryptoki/constants.ts';
import {
  type Attribute,
  CkrError,
  type Cryptoki,
  type Mechanism,
  type ObjectHandle,
  type SessionHandle,
} from '../../../hsm-adapters/pkcs11/cryptoki/cryptoki.ts';
import type { TokenCalls } from '../../../hsm-adapters/pkcs11/objects/token-objects.ts';

type Attributes = ReadonlyMap<number, Buffer>;

/** Encodes an attribute as a module returns it: numbers are CK_ULONGs. */
function bytesOf({ value }: Attribute): Buffer {
  if (typeof value === 'boolean') return Buffer.of(value ? 1 : 0);
  if (typeof value !== 'number') return Buffer.from(value as Uint8Array);
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64LE(BigInt(value));
  return bytes;
}

const attributesOf = (template: readonly Attribute[]): [number, Buffer][] =>
  template.map((attribute) => [attribute.type, bytesOf(attribute)]);

/** A PKCS#11 3.2 module with only ML-DSA, backed by OpenSSL. It generates, finds, reads and signs with keys. */
export class MlDsaCryptoki {
  readonly #objects = new Map<string, { readonly attributes: Attributes; readonly key: KeyObject }>();
  readonly #signing = new Map<SessionHandle, KeyObject>();
  readonly callsInFlight = 0;
  #next = 1;

  /** This fake, typed as a real module. */
  get cryptoki(): Cryptoki {
    return this as unknown as Cryptoki;
  }

  mechanisms(): ReadonlySet<number> {
    return new Set([CKM.ML_DSA_KEY_PAIR_GEN, CKM.ML_DSA]);
  }

  openSession(): SessionHandle {
    return this.#handle() as unknown as SessionHandle;
  }
  readonly closeSession = () => undefined;
  readonly login = () => undefined;
  readonly random = (_session: SessionHandle, output: Buffer) => randomFillSync(output);

  generateKey(): never {
    throw new CkrError(ckr('CKR_MECHANISM_INVALID'), 'C_GenerateKey');
  }

  generateKeyPair(
    _session: SessionHandle,
    { mechanism }: Mechanism,
    publicTemplate: readonly Attribute[],
    privateTemplate: readonly Attribute[],
  ): { readonly publicKey: ObjectHandle; readonly privateKey: ObjectHandle } {
    const asked = publicTemplate.find(({ type }) => type === CKA.PARAMETER_SET)?.value;
    const set = ([44, 65, 87] as const).find((one) => CKP_ML_DSA[one] === asked);
    if (mechanism !== CKM.ML_DSA_KEY_PAIR_GEN || set === undefined)
      throw new CkrError(ckr('CKR_MECHANISM_INVALID'), 'C_GenerateKeyPair');
    const { publicKey, privateKey } = generateKeyPairSync(`ml-dsa-${set}`);
    const value = Buffer.from((publicKey.export({ format: 'jwk' }) as { pub: string }).pub, 'base64url');
    const made = [CKA.LOCAL, CKA.NEVER_EXTRACTABLE, CKA.ALWAYS_SENSITIVE].map((type) => ({
      type,
      value: true,
    }));
    const parameterSet = { type: CKA.PARAMETER_SET, value: CKP_ML_DSA[set] };
    return {
      publicKey: this.#store(publicKey, [...publicTemplate, { type: CKA.VALUE, value }]),
      privateKey: this.#store(privateKey, [...privateTemplate, parameterSet, ...made]),
    };
  }

  findObjects(_session: SessionHandle, template: readonly Attribute[], max: number): ObjectHandle[] {
    const wanted = attributesOf(template);
    return [...this.#objects]
      .filter(([, { attributes }]) => wanted.every(([type, value]) => attributes.get(type)?.equals(value)))
      .slice(0, max)
      .map(([handle]) => Buffer.from(handle, 'hex') as unknown as ObjectHandle);
  }

  attribute(_session: SessionHandle, object: ObjectHandle, type: number): Buffer | undefined {
    return this.#objects.get(object.toString('hex'))?.attributes.get(type);
  }

  readonly optionalAttribute = this.attribute;
  readonly withTemplate = () => this;
  readonly requirePresent = () => undefined;

  destroyObject(_session: SessionHandle, object: ObjectHandle): void {
    this.#objects.delete(object.toString('hex'));
  }

  signInit(session: SessionHandle, { mechanism }: Mechanism, object: ObjectHandle): void {
    const { key, attributes } = this.#objects.get(object.toString('hex'))!;
    const isPrivate = attributes.get(CKA.CLASS)?.readUInt8() === CKO.PRIVATE_KEY;
    if (mechanism !== CKM.ML_DSA || !isPrivate)
      throw new CkrError(ckr('CKR_KEY_TYPE_INCONSISTENT'), 'C_SignInit');
    this.#signing.set(session, key);
  }

  sign(
    session: SessionHandle,
    data: Uint8Array,
    room: Buffer,
    done: (error: undefined, length: number) => void,
  ): void {
    done(undefined, sign(null, data, this.#signing.get(session)!).copy(room));
  }

  #store(key: KeyObject, template: readonly Attribute[]): ObjectHandle {
    const handle = this.#handle();
    this.#objects.set(handle.toString('hex'), { key, attributes: new Map(attributesOf(template)) });
    return handle as unknown as ObjectHandle;
  }

  #handle(): Buffer {
    const handle = Buffer.alloc(8);
    handle.writeUInt32LE(this.#next++);
    return handle;
  }
}

/** Uses a fake for both the blocking and the awaited calls. */
export function callsOf(cryptoki: Cryptoki): TokenCalls {
  return { cryptoki, calls: cryptoki, slot: Buffer.alloc(8) } as unknown as TokenCalls;
}
