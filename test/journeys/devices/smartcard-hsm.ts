/**
 * A mock SmartCard-HSM (Nitrokey HSM 2) for OpenSC's own driver. It stores files and computes with keys, so every
 * PKCS#11 attribute comes from OpenSC. It has no key backup or secure messaging.
 */

import { execFileSync } from 'node:child_process';
import { hash, randomBytes } from 'node:crypto';
import { chmodSync, existsSync } from 'node:fs';
import { createServer, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import type { Site } from '../harness/site.ts';
import { DeviceKey, hashOfLength, InvalidInput, type KeyKind, kindFor } from './device-key.ts';
import { MockDevice, type Reply } from './mock-device.ts';

const UNPACKED = join(import.meta.dirname, '../../../node_modules/.opensc/usr');
/** Debian 13's OpenSC with its libraries, which deploy/bootstrap.sh unpacks on Debian 12. */
export const NEWER_OPENSC = existsSync(UNPACKED) ? UNPACKED : undefined;

const hex = (text: string) => Buffer.from(text, 'hex');
const u16 = (value: number) => Buffer.of(value >> 8, value & 0xff);
const numberOf = (bytes: Buffer) => bytes.reduce((sum, byte) => sum * 256 + byte, 0);

const ATR = hex('3bde18ff8191fe1fc38031815448534d317380214081071c');
/** The serial, and a sequence number. */
const HOLDER = Buffer.from('DENK010000100000');
const INS = {
  verify: 0x20,
  generate: 0x46,
  list: 0x58,
  decrypt: 0x62,
  sign: 0x68,
  random: 0x84,
  select: 0xa4,
  read: 0xb1,
  write: 0xd7,
  delete: 0xe4,
};
const STATUS = {
  ok: 0x9000,
  triesLeft: 0x63c0,
  notLoggedIn: 0x6982,
  locked: 0x6983,
  forbidden: 0x6985,
  badData: 0x6a80,
  notFound: 0x6a82,
  full: 0x6a84,
  badParameter: 0x6a86,
  unknown: 0x6d00,
};
const ALGORITHM = { rsaSign: 0x20, rsaDecrypt: 0x21, pss: 0x40, ecdsa: 0x70, ecdsaSha256: 0x73 };
const FILE = { deviceCertificate: 0x2f02, keys: 0xcc00 };
const PIN = { user: 0x81, securityOfficer: 0x88 };
const CURVE_OF_BYTES: Record<number, KeyKind> = { 32: 'P-256', 48: 'P-384', 66: 'P-521' };

/** Response data, or a status word. */
type Answer = Buffer | number;

function tlv(tag: string, ...parts: Buffer[]): Buffer {
  const value = Buffer.concat(parts);
  const { length } = value;
  const long = length < 256 ? [0x81, length] : [0x82, ...u16(length)];
  return Buffer.concat([hex(tag), Buffer.from(length < 128 ? [length] : long), value]);
}

function members(data: Buffer): Map<string, Buffer> {
  const found = new Map<string, Buffer>();
  let at = 0;
  const take = (bytes: number) => {
    at += bytes;
    return data.subarray(at - bytes, at);
  };
  while (at < data.length) {
    const tag = take((data[at]! & 31) === 31 ? 2 : 1).toString('hex');
    const length = numberOf(take(1));
    found.set(tag, take(length < 128 ? length : numberOf(take(length - 128))));
  }
  return found;
}

/** A card-verifiable certificate (BSI TR-03110). OpenSC does not check its signature. */
function certificate(publicKey: Map<string, Buffer>): Buffer {
  const fields = [...publicKey.keys()].sort().map((tag) => tlv(tag, publicKey.get(tag)!));
  const body = [
    tlv('5f29', hex('00')),
    tlv('42', Buffer.from('UTCA00001')),
    tlv('7f49', ...fields),
    tlv('5f20', HOLDER),
  ];
  return tlv('7f21', tlv('7f4e', ...body), tlv('5f37', Buffer.alloc(64)));
}

/** Parses a short or extended command (ISO 7816-4). */
function parseCommand(apdu: Buffer) {
  const width = apdu.length > 6 && apdu[4] === 0 ? 2 : 1;
  const body = apdu.subarray(3 + width);
  const end = body.length > width ? width + numberOf(body.subarray(0, width)) : 0;
  const wanted = numberOf(body.subarray(end)) || 256 ** width;
  return { ins: apdu[1]!, p1: apdu[2]!, p2: apdu[3]!, data: body.subarray(width, end), wanted };
}

export class SmartCardHsm extends MockDevice {
  readonly profile = 'opensc';
  readonly pin = '648219';
  readonly outages = ['removed'];
  readonly #files = new Map([
    [
      FILE.deviceCertificate,
      certificate(
        new Map([
          ['06', hex('04007f00070202020203')],
          ['86', Buffer.alloc(65, 4)],
        ]),
      ),
    ],
  ]);
  readonly #keys = new Map<number, DeviceKey>();
  readonly #names = new Map<DeviceKey, string>();
  #site!: Site;
  #selected = 0;
  #isLoggedIn = false;
  #tries = 3;

  get placeholders() {
    return { 'libpcsclite.so.1': this.#site.path('reader.so') };
  }

  get objectCount(): number {
    return this.#keys.size;
  }

  override attachTo(site: Site): void {
    this.#site = site;
    const reader = site.path('reader.so');
    const source = join(import.meta.dirname, 'card-reader.c');
    execFileSync('gcc', [
      '-shared',
      '-fPIC',
      '-Wall',
      '-Werror',
      `-DPORT=${this.port}`,
      `-DLOCK="${reader}"`,
      '-o',
      reader,
      source,
    ]);
    chmodSync(reader, 0o755);
  }

  async addKey(name: string, algorithm: string): Promise<DeviceKey> {
    const kind = kindFor(algorithm);
    const type = kind.startsWith('RSA') ? 'rsa:2048' : `EC:secp${kind.slice(2)}r1`;
    const usage = algorithm.includes('OAEP') ? 'decrypt' : 'sign';
    await this.#site.run(
      `test -s opensc.conf; OPENSC_CONF=opensc.conf pkcs11-tool --login --pin ${this.pin} --keypairgen --key-type ${type} --usage-${usage} --label ${name}`,
    );
    const key = [...this.#keys.values()].at(-1)!;
    this.#names.set(key, name);
    return key;
  }

  /** A card has no idle timeout, but another program can end its login. */
  override expireSessions(): void {
    this.#isLoggedIn = false;
  }

  protected createServer() {
    return createServer();
  }

  protected respond(_: IncomingMessage, apdu: Buffer): Reply {
    if (this.outage !== undefined) {
      this.#isLoggedIn = false;
      return { status: 503 };
    }
    if (apdu.length === 0) return { status: 200, body: ATR };
    const answer = this.#execute(parseCommand(apdu));
    return {
      status: 200,
      body: typeof answer === 'number' ? u16(answer) : Buffer.concat([answer, u16(STATUS.ok)]),
    };
  }

  #execute({ ins, p1, p2, data, wanted }: ReturnType<typeof parseCommand>): Answer {
    if (!Object.values(INS).includes(ins)) return STATUS.unknown;
    if (ins === INS.select)
      return p1 === 4 ? this.#selectApplet(data) : this.#selectFile(numberOf(data.subarray(-2)));
    if (ins === INS.list)
      return Buffer.concat([...this.#files.keys(), FILE.keys, ...this.#keys.keys()].map(u16));
    if (ins === INS.random) return randomBytes(wanted);
    if (ins === INS.verify) return this.#verify(p2, data);
    if (ins === INS.read) {
      const offset = numberOf(data.subarray(2));
      return this.#files.get(this.#selected)?.subarray(offset, offset + wanted) ?? STATUS.notFound;
    }
    if (!this.#isLoggedIn) return STATUS.notLoggedIn;
    if (ins === INS.write) return this.#write(p1 * 256 + p2 || this.#selected, members(data));
    if (ins === INS.generate) return this.#generate(FILE.keys + p1, members(members(data).get('7f49')!));
    if (ins === INS.delete) {
      const existed = this.#keys.delete(numberOf(data)) || this.#files.delete(numberOf(data));
      return existed ? STATUS.ok : STATUS.notFound;
    }
    try {
      return this.#compute(FILE.keys + p1, p2, data);
    } catch (error) {
      if (error instanceof InvalidInput) return STATUS.badData;
      throw error;
    }
  }

  #selectApplet(name: Buffer): Answer {
    if (!name.toString('hex').startsWith('e82b')) return STATUS.notFound;
    this.#isLoggedIn = false;
    return tlv('62', tlv('82', hex('78')), tlv('85', hex('0001050304')));
  }

  #selectFile(id: number): Answer {
    if (!this.#files.has(id) && !this.#keys.has(id)) return STATUS.notFound;
    this.#selected = id;
    return tlv(
      '62',
      tlv('81', u16(this.#files.get(id)?.length ?? 0)),
      tlv('82', hex('01')),
      tlv('83', u16(id)),
    );
  }

  /** An empty PIN asks for the state of the login. */
  #verify(reference: number, pin: Buffer): Answer {
    if (reference === PIN.securityOfficer) return STATUS.triesLeft + 15;
    if (reference !== PIN.user) return STATUS.badParameter;
    if (this.#tries === 0) return STATUS.locked;
    if (pin.length > 0) {
      this.#isLoggedIn = pin.toString() === this.pin;
      this.#tries = this.#isLoggedIn ? 3 : this.#tries - 1;
      if (!this.#isLoggedIn) this.failedLogins++;
    }
    return this.#isLoggedIn ? STATUS.ok : STATUS.triesLeft + this.#tries;
  }

  #write(id: number, fields: Map<string, Buffer>): Answer {
    const old = this.#files.get(id) ?? Buffer.of();
    const offset = numberOf(fields.get('54')!);
    const part = fields.get('53') ?? Buffer.of();
    this.#files.set(id, Buffer.concat([old.subarray(0, offset), part, old.subarray(offset + part.length)]));
    this.#selected = id;
    return STATUS.ok;
  }

  /** `fields` has an RSA key's size (02), or a curve's prime (81) and first coefficient (82). */
  #generate(id: number, fields: Map<string, Buffer>): Answer {
    if (this.isStorageFull) return STATUS.full;
    const bits = fields.get('02');
    const kind: KeyKind | undefined = bits
      ? `RSA-${numberOf(bits)}`
      : CURVE_OF_BYTES[fields.get('81')!.length];
    if (kind === undefined) return STATUS.badData;
    const key = new DeviceKey(numberOf(fields.get('82')!) === 0 ? 'secp256k1' : kind);
    this.#keys.set(id, key);
    fields.delete('02');
    if (bits) fields.set('81', key.publicBytes);
    else fields.set('86', Buffer.of(4, ...key.publicBytes));
    return tlv('67', certificate(fields), tlv('42', HOLDER), tlv('5f37', Buffer.alloc(64)));
  }

  #compute(id: number, algorithm: number, data: Buffer): Answer {
    const key = this.#keys.get(id);
    if (key === undefined) return STATUS.notFound;
    if (this.forbidden.has(this.#names.get(key) ?? '')) return STATUS.forbidden;
    if (algorithm === ALGORITHM.rsaSign || algorithm === ALGORITHM.rsaDecrypt) return key.rawRsa(data);
    if (algorithm === ALGORITHM.pss) return key.signPss(data, hashOfLength(data.length), data.length);
    if (algorithm === ALGORITHM.ecdsa) return key.signEcdsa(data);
    if (algorithm === ALGORITHM.ecdsaSha256) return key.signEcdsa(hash('sha256', data, 'buffer'));
    return STATUS.badParameter;
  }
}
