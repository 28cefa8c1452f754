import { ifError } from 'node:assert';
import { readFileSync } from 'node:fs';
import { AsyncCryptoki } from '../../../hsm-adapters/pkcs11/cryptoki/async-cryptoki.ts';
import { CKA, CKK, CKM, CKO, CKU } from '../../../hsm-adapters/pkcs11/cryptoki/constants.ts';
import {
  type Attribute,
  Cryptoki,
  mechanism,
  type ObjectHandle,
} from '../../../hsm-adapters/pkcs11/cryptoki/cryptoki.ts';
import { readPublicKey } from '../../../hsm-adapters/pkcs11/objects/find-public-key.ts';
import { findToken } from '../../../hsm-adapters/pkcs11/sessions/token.ts';
import { type ChildUser, dropPrivileges } from '../../../hsm-adapters/processes/child-side.ts';

/**
 * Creates objects on a token as third-party tools do. Unspecified attributes get the module's defaults: for SoftHSM,
 * every usage and not sensitive. Reads a `ForeignRequest` as JSON from standard input. Prints JSON with the base64
 * SPKI, which is empty unless it generated a key pair.
 */
export type ForeignObject =
  | {
      readonly make: 'pair';
      readonly type: 'ec' | 'ed25519' | 'rsa';
      readonly ckaId: string;
      readonly label?: string;
      /** Allows only CKA_SIGN on the private key and CKA_VERIFY on the public key. */
      readonly narrow?: boolean;
      readonly dropPublic?: boolean;
      readonly notSensitive?: boolean;
      /** Generated with CKA_EXTRACTABLE, which is then cleared. */
      readonly onceExtractable?: boolean;
      readonly notModifiable?: boolean;
      /** Public exponent, hex. */
      readonly exponent?: string;
      readonly allowed?: readonly number[];
    }
  | {
      readonly make: 'hmac';
      readonly keyType: number;
      readonly ckaId: string;
      readonly bytes: number;
      readonly narrow?: boolean;
    }
  | { readonly make: 'certificate'; readonly ckaId: string; readonly der: string }
  /** Creates an ECDSA signature with an existing key, instead of an object. */
  | { readonly make: 'signature'; readonly ckaId: string }
  /** Another public key object under the same CKA_ID. */
  | { readonly make: 'stale-public'; readonly ckaId: string };

export interface ForeignRequest {
  readonly module: string;
  readonly label: string;
  readonly pinFile: string;
  readonly user?: ChildUser | undefined;
  readonly object: ForeignObject;
}

const { module, label, pinFile, user, object } = JSON.parse(readFileSync(0, 'utf8')) as ForeignRequest;
const pin = readFileSync(pinFile, 'utf8').trimEnd();
dropPrivileges(user);
const cryptoki = Cryptoki.load(module);
cryptoki.initialize();
const { slot } = findToken(cryptoki, { label });
const calls = new AsyncCryptoki(cryptoki, slot, false);
const session = cryptoki.openSession(slot, 'read-write');
cryptoki.login(session, CKU.USER, pin);
process.stdout.write(JSON.stringify({ spki: await perform(object) }));
cryptoki.finalize();

async function perform(order: ForeignObject): Promise<string> {
  const identity: Attribute[] = [
    { type: CKA.TOKEN, value: true },
    { type: CKA.ID, value: Buffer.from(order.ckaId, 'hex') },
    { type: CKA.LABEL, value: ('label' in order && order.label) || `foreign-${order.ckaId}` },
  ];
  switch (order.make) {
    case 'pair': {
      const { publicKey, privateKey } = makePair(order, identity);
      if (order.onceExtractable === true)
        await calls.setAttributes(session, privateKey, flags({ [CKA.EXTRACTABLE]: false }));
      const spki = await readPublicKey(calls, session, order.type, publicKey);
      if (order.dropPublic === true) cryptoki.destroyObject(session, publicKey);
      return Buffer.from(spki).toString('base64');
    }
    case 'signature': {
      const wanted = [{ type: CKA.CLASS, value: CKO.PRIVATE_KEY }, ...identity.slice(0, 2)];
      cryptoki.signInit(session, mechanism(CKM.ECDSA), cryptoki.findObjects(session, wanted, 1)[0]!);
      cryptoki.sign(session, Buffer.alloc(32, 1), Buffer.alloc(132), (error) => ifError(error), 'inline');
      return '';
    }
    case 'hmac':
      cryptoki.createObject(session, [
        { type: CKA.CLASS, value: CKO.SECRET_KEY },
        { type: CKA.KEY_TYPE, value: order.keyType },
        ...identity,
        ...flags({ [CKA.PRIVATE]: true, [CKA.SENSITIVE]: true, [CKA.EXTRACTABLE]: false }),
        ...(order.narrow === true
          ? flags({
              [CKA.SIGN]: true,
              [CKA.VERIFY]: true,
              [CKA.ENCRYPT]: false,
              [CKA.DECRYPT]: false,
              [CKA.WRAP]: false,
              [CKA.UNWRAP]: false,
              [CKA.DERIVE]: false,
            })
          : []),
        { type: CKA.VALUE, value: Buffer.alloc(order.bytes, 7) },
      ]);
      return '';
    case 'certificate':
      cryptoki.createObject(session, [
        { type: CKA.CLASS, value: CKO.CERTIFICATE },
        { type: 0x80, value: 0 },
        ...identity,
        { type: CKA.PRIVATE, value: false },
        { type: 0x101, value: Buffer.from('3000', 'hex') },
        { type: CKA.VALUE, value: Buffer.from(order.der, 'base64') },
      ]);
      return '';
    case 'stale-public': {
      const { privateKey } = makePair({ make: 'pair', type: 'ec', ckaId: order.ckaId }, identity);
      cryptoki.destroyObject(session, privateKey);
      return '';
    }
    default:
      return order satisfies never;
  }
}

function makePair(
  order: ForeignObject & { readonly make: 'pair' },
  identity: readonly Attribute[],
): { publicKey: ObjectHandle; privateKey: ObjectHandle } {
  const parameters: Attribute[] =
    order.type === 'rsa'
      ? [
          { type: CKA.MODULUS_BITS, value: 2048 },
          { type: CKA.PUBLIC_EXPONENT, value: Buffer.from(order.exponent ?? '010001', 'hex') },
        ]
      : [
          {
            type: CKA.EC_PARAMS,
            value: Buffer.from(order.type === 'ec' ? '06082a8648ce3d030107' : '06032b6570', 'hex'),
          },
        ];
  const how =
    order.type === 'rsa'
      ? CKM.RSA_PKCS_KEY_PAIR_GEN
      : order.type === 'ec'
        ? CKM.EC_KEY_PAIR_GEN
        : CKM.EC_EDWARDS_KEY_PAIR_GEN;
  const isNarrow = order.narrow === true;
  return cryptoki.generateKeyPair(
    session,
    mechanism(how),
    [
      { type: CKA.CLASS, value: CKO.PUBLIC_KEY },
      ...identity,
      ...flags({ [CKA.PRIVATE]: false, [CKA.VERIFY]: true }),
      ...(isNarrow
        ? flags({ [CKA.ENCRYPT]: false, [CKA.WRAP]: false, [CKA.VERIFY_RECOVER]: false, [CKA.DERIVE]: false })
        : []),
      ...parameters,
    ],
    [
      { type: CKA.CLASS, value: CKO.PRIVATE_KEY },
      {
        type: CKA.KEY_TYPE,
        value: order.type === 'rsa' ? CKK.RSA : order.type === 'ec' ? CKK.EC : CKK.EC_EDWARDS,
      },
      ...identity,
      ...flags({
        [CKA.PRIVATE]: true,
        [CKA.SIGN]: true,
        [CKA.SENSITIVE]: order.notSensitive !== true,
        [CKA.EXTRACTABLE]: order.notSensitive === true || order.onceExtractable === true,
      }),
      ...(isNarrow
        ? flags({ [CKA.DECRYPT]: false, [CKA.UNWRAP]: false, [CKA.SIGN_RECOVER]: false, [CKA.DERIVE]: false })
        : []),
      ...(order.allowed === undefined
        ? []
        : [{ type: CKA.ALLOWED_MECHANISMS, value: numbers(order.allowed) }]),
      ...(order.notModifiable === true ? flags({ [CKA.MODIFIABLE]: false }) : []),
    ],
  );
}

function flags(values: Readonly<Record<number, boolean>>): Attribute[] {
  return Object.entries(values).map(([type, value]) => ({ type: Number(type), value }));
}

/** Encodes an array of CK_ULONG. */
function numbers(values: readonly number[]): Buffer {
  const bytes = Buffer.alloc(8 * values.length);
  for (const [i, value] of values.entries()) bytes.writeBigUInt64LE(BigInt(value), 8 * i);
  return bytes;
}
