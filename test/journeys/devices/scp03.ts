/** The device's end of a YubiHSM 2 session: GlobalPlatform's SCP03 over frames of command, length and payload. */

import { createCipheriv, createDecipheriv, pbkdf2Sync, randomBytes } from 'node:crypto';
import { xor } from './device-key.ts';

const ZERO = Buffer.alloc(16);

export const uint16 = (value: number): Buffer => Buffer.of(value >> 8, value);
export const frame = (command: number, payload: Buffer): Buffer =>
  Buffer.concat([Buffer.of(command), uint16(payload.length), payload]);

const pad = (data: Buffer): Buffer =>
  Buffer.concat([data, Buffer.of(0x80), Buffer.alloc(15 - (data.length % 16))]);
const encrypt = (key: Buffer, iv: Buffer, blocks: Buffer): Buffer =>
  createCipheriv('aes-128-cbc', key, iv).update(blocks);

/** RFC 4493, for a message that is not empty. */
function cmac(key: Buffer, message: Buffer): Buffer {
  const double = (block: Uint8Array) =>
    block.map((byte, i) => (byte << 1) ^ (i < 15 ? block[i + 1]! >> 7 : (block[0]! >> 7) * 0x87));
  const first = double(encrypt(key, ZERO, ZERO));
  const [blocks, subkey] = message.length % 16 === 0 ? [message, first] : [pad(message), double(first)];
  return encrypt(
    key,
    ZERO,
    Buffer.concat([blocks.subarray(0, -16), xor(blocks.subarray(-16), subkey)]),
  ).subarray(-16);
}

/** Returns an authentication key's encryption key, followed by its MAC key. */
export const deriveKeys = (password: string): Buffer => pbkdf2Sync(password, 'Yubico', 10_000, 32, 'sha256');

export class Scp03Session {
  /** The card's challenge and cryptogram. */
  readonly greeting: Buffer;
  readonly hostCryptogram: Buffer;
  isAuthenticated = false;
  lastUsed = Date.now();
  readonly #keys: Record<'encryption' | 'mac' | 'responseMac', Buffer>;
  #chain: Buffer = ZERO;
  #counter = 0;

  constructor(secret: Buffer, hostChallenge: Buffer) {
    const challenge = randomBytes(8);
    const derive = (key: Buffer, constant: number, bytes = 16) =>
      cmac(
        key,
        Buffer.concat([Buffer.alloc(11), Buffer.of(constant, 0, 0, bytes * 8, 1), hostChallenge, challenge]),
      ).subarray(0, bytes);
    this.#keys = {
      encryption: derive(secret.subarray(0, 16), 4),
      mac: derive(secret.subarray(16), 6),
      responseMac: derive(secret.subarray(16), 7),
    };
    this.greeting = Buffer.concat([challenge, derive(this.#keys.mac, 0, 8)]);
    this.hostCryptogram = derive(this.#keys.mac, 1, 8);
  }

  /** Checks the MAC at the end of a frame, and advances the MAC chain. */
  verify(message: Buffer): boolean {
    this.lastUsed = Date.now();
    this.#chain = cmac(this.#keys.mac, Buffer.concat([this.#chain, message.subarray(0, -8)]));
    return this.#chain.subarray(0, 8).equals(message.subarray(-8));
  }

  /** Decrypts the payload of a verified session message, runs the frame in it, and returns the reply's payload. */
  exchange(payload: Buffer, run: (inner: Buffer) => Buffer): Buffer {
    const { encryption, responseMac } = this.#keys;
    const counter = Buffer.alloc(16);
    counter.writeUInt32BE(++this.#counter, 12);
    const iv = encrypt(encryption, ZERO, counter);
    const inner = createDecipheriv('aes-128-cbc', encryption, iv)
      .setAutoPadding(false)
      .update(payload.subarray(1, -8));
    const reply = Buffer.concat([payload.subarray(0, 1), encrypt(encryption, iv, pad(run(inner)))]);
    const mac = cmac(
      responseMac,
      Buffer.concat([this.#chain, Buffer.of(0x85), uint16(reply.length + 8), reply]),
    );
    return Buffer.concat([reply, mac.subarray(0, 8)]);
  }
}
