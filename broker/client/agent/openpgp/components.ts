/** Splits an OpenPGP certificate into the parts that its primary key signs, and verifies those signatures. */

import { type KeyObject, verify } from 'node:crypto';
import { hashedKey, uint } from '../../../proto/openpgp-format.ts';
import { type Packet, readSignature, type Signature, SUBPACKET, TAG, TYPE } from './packets.ts';
import { hexFingerprint, isIssuedBy } from './public-keys.ts';

/** Old certificates have MD5, SHA-1 or RIPEMD-160 self-signatures, which a renewal replaces. */
export const HASH_NAMES: Readonly<Record<number, string>> = {
  1: 'md5',
  2: 'sha1',
  3: 'ripemd160',
  8: 'sha256',
  9: 'sha384',
  10: 'sha512',
  11: 'sha224',
};
/** In the order that a certificate requires. */
const SUBJECTS: readonly number[] = [TAG.key, TAG.userId, TAG.attribute, TAG.subkey];

/** The primary key, a user ID, a user attribute or a subkey, with the packets that follow it. */
export interface Component {
  readonly subject: Packet;
  readonly packets: Packet[];
}

export interface SelfSignature extends Signature {
  readonly created: number;
}

export class Certificate {
  readonly #components = new Map<string, Component>();
  readonly primary: Component;

  /** @param copies of one certificate, which are merged because gpgv reads only the first */
  constructor(primary: Packet, copies: readonly (readonly Packet[])[]) {
    this.primary = this.component(primary);
    let current = this.primary;
    for (const packet of copies.flat()) {
      if (SUBJECTS.includes(packet.tag)) current = this.component(packet);
      else if (isAboutKey(packet) && isIssuedBy(packet, primary)) this.primary.packets.push(packet);
      else current.packets.push(packet);
    }
  }

  /** Adds the component if it is new. */
  component(subject: Packet): Component {
    const component = this.#components.get(identity(subject)) ?? { subject, packets: [] };
    this.#components.set(identity(subject), component);
    return component;
  }

  get components(): Component[] {
    const rank = ({ subject }: Component): number => SUBJECTS.indexOf(subject.tag);
    return [...this.#components.values()].sort((one, other) => rank(one) - rank(other));
  }

  get packets(): Packet[] {
    return this.components.flatMap(({ subject, packets }) => [
      subject,
      ...new Map(packets.map((packet) => [identity(packet), packet])).values(),
    ]);
  }

  /** Returns the content that a signature on `component` covers. */
  content({ subject }: Component): Buffer {
    const primary = hashedKey(this.primary.subject);
    if (subject.tag === TAG.key) return primary;
    if (subject.tag === TAG.subkey) return Buffer.concat([primary, hashedKey(subject)]);
    const prefix = subject.tag === TAG.userId ? 0xb4 : 0xd1;
    return Buffer.concat([primary, Buffer.of(prefix), uint(4, subject.body.length), subject.body]);
  }

  /**
   * Returns the primary key's signatures on `component`, oldest first. Anyone can add packets to a published
   * certificate, so a renewal that trusted them would turn a forged user ID or subkey into a real one.
   * @throws Error if one does not verify
   */
  selfSignatures(component: Component, key: KeyObject): SelfSignature[] {
    const signatures = this.unverifiedSelfSignatures(component);
    if (!signatures.every((signature) => verifies(signature, this.content(component), key))) {
      throw new Error(`a self-signature on ${nameOf(component)} does not verify`);
    }
    return signatures;
  }

  /** Returns the signatures that name the primary key as their issuer, oldest first. @throws Error */
  unverifiedSelfSignatures(component: Component): SelfSignature[] {
    return component.packets
      .filter((packet) => isIssuedBy(packet, this.primary.subject))
      .map(({ body }) => {
        const signature = readSignature(body);
        return { ...signature, created: signature.subpackets.get(SUBPACKET.created)?.readUInt32BE() ?? 0 };
      })
      .sort((one, other) => one.created - other.created);
  }
}

export function nameOf({ subject }: Component): string {
  if (subject.tag === TAG.userId) return `the user ID ${JSON.stringify(`${subject.body}`)}`;
  if (subject.tag === TAG.attribute) return 'a user attribute';
  return `the ${subject.tag === TAG.key ? 'key' : 'subkey'} ${hexFingerprint(subject)}`;
}

function identity({ tag, body }: Packet): string {
  return `${tag} ${body.toString('latin1')}`;
}

/** GnuPG's revocation certificate is a bare signature, which `cat` leaves after the last component. */
function isAboutKey({ body }: Packet): boolean {
  return body[1] === TYPE.revocation || body[1] === TYPE.directKey;
}

function verifies({ hashId, trailer, integers }: Signature, content: Buffer, key: KeyObject): boolean {
  const hash = HASH_NAMES[hashId];
  if (hash === undefined) return false;
  const { n, x } = key.export({ format: 'jwk' });
  const width = Buffer.from(n ?? x ?? '', 'base64url').length;
  if (integers.some(({ length }) => length > width)) return false;
  const padded = Buffer.concat(integers.flatMap((one) => [Buffer.alloc(width - one.length), one]));
  return verify(hash, Buffer.concat([content, trailer]), { key, dsaEncoding: 'ieee-p1363' }, padded);
}
