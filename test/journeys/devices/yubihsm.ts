/**
 * A mock of yubihsm-connector with one YubiHSM 2. The firmware is not public, so codes and layouts follow Yubico's clients:
 * Yubico/python-yubihsm and lib/ in Yubico/yubihsm-shell. Change it only to match those, never to suit the broker.
 * It has no key import, wrapping, AES operations or freeing of log entries. Authentication keys differ only in their passwords,
 * and in whether they may use the log and the options or do anything else.
 * Its attestations have only the extensions for the firmware, serial number, origin and exportability.
 */

import { hash, randomBytes, X509Certificate } from 'node:crypto';
import { createServer, type IncomingMessage } from 'node:http';
import { CA, certify, type Party, party, yubihsmDevice, yubihsmKey } from '../../fakes/key-attestation.ts';
import { YubiHsmLog } from '../../fakes/modules/yubihsm-log.ts';
import { DeviceKey, hashOfLength, InvalidInput, type KeyKind, kindFor } from './device-key.ts';
import { MockDevice, type Reply } from './mock-device.ts';
import { deriveKeys, frame, Scp03Session, uint16 } from './scp03.ts';

const COMMAND = {
  echo: 0x01,
  createSession: 0x03,
  authenticateSession: 0x04,
  sessionMessage: 0x05,
  deviceInfo: 0x06,
  closeSession: 0x40,
  storageInfo: 0x41,
  putOpaque: 0x42,
  getOpaque: 0x43,
  putAuthentication: 0x44,
  generateAsymmetric: 0x46,
  signPkcs1: 0x47,
  listObjects: 0x48,
  logEntries: 0x4d,
  objectInfo: 0x4e,
  setOption: 0x4f,
  getOption: 0x50,
  random: 0x51,
  signHmac: 0x53,
  publicKey: 0x54,
  signPss: 0x55,
  signEcdsa: 0x56,
  deleteObject: 0x58,
  decryptOaep: 0x59,
  generateHmac: 0x5a,
  generateWrap: 0x5b,
  verifyHmac: 0x5c,
  signAttestation: 0x64,
  signEddsa: 0x6a,
  generateSymmetric: 0x6e,
  error: 0x7f,
};
const ERROR = {
  invalidCommand: 0x01,
  invalidData: 0x02,
  invalidSession: 0x03,
  authenticationFailed: 0x04,
  sessionsFull: 0x05,
  storageFailed: 0x07,
  wrongLength: 0x08,
  insufficientPermissions: 0x09,
  logFull: 0x0a,
  objectNotFound: 0x0b,
  invalidId: 0x0c,
  objectExists: 0x11,
};
const TYPE = { opaque: 1, authentication: 2, asymmetric: 3, wrap: 4, hmac: 5, symmetric: 8 };
const CAPABILITY = {
  signPkcs: 1n << 5n,
  signPss: 1n << 6n,
  signEcdsa: 1n << 7n,
  signEddsa: 1n << 8n,
  decryptOaep: 1n << 10n,
  exportableUnderWrap: 1n << 16n,
  setOption: 1n << 17n,
  getOption: 1n << 18n,
  signHmac: 1n << 22n,
  verifyHmac: 1n << 23n,
  logEntries: 1n << 24n,
  signAttestation: 1n << 34n,
  all: (1n << 56n) - 1n,
};
/** What an authentication key needs for a command. For other commands, any further capability is enough here. */
const SESSION_NEEDS: Record<number, bigint> = {
  [COMMAND.logEntries]: CAPABILITY.logEntries,
  [COMMAND.getOption]: CAPABILITY.getOption,
  [COMMAND.setOption]: CAPABILITY.setOption,
};
const FORCE_AUDIT = 1;
const COMMAND_AUDIT = 3;
const ORIGIN = { generated: 1, imported: 2 };

/** The algorithms of keys, by number. `size` is the size of the stored object. */
const KEYS: Record<number, { type: number; size: number; kind?: KeyKind; hash?: string }> = {
  9: { type: TYPE.asymmetric, size: 896, kind: 'RSA-2048' },
  10: { type: TYPE.asymmetric, size: 1344, kind: 'RSA-3072' },
  11: { type: TYPE.asymmetric, size: 1792, kind: 'RSA-4096' },
  12: { type: TYPE.asymmetric, size: 96, kind: 'P-256' },
  13: { type: TYPE.asymmetric, size: 144, kind: 'P-384' },
  14: { type: TYPE.asymmetric, size: 198, kind: 'P-521' },
  46: { type: TYPE.asymmetric, size: 128, kind: 'Ed25519' },
  19: { type: TYPE.hmac, size: 128, hash: 'sha1' },
  20: { type: TYPE.hmac, size: 128, hash: 'sha256' },
  21: { type: TYPE.hmac, size: 256, hash: 'sha384' },
  22: { type: TYPE.hmac, size: 256, hash: 'sha512' },
  38: { type: TYPE.authentication, size: 40 },
  42: { type: TYPE.wrap, size: 40 },
  50: { type: TYPE.symmetric, size: 16 },
  52: { type: TYPE.symmetric, size: 32 },
};
const MGF1: Record<number, string> = { 32: 'sha1', 33: 'sha256', 34: 'sha384', 35: 'sha512' };
/** The device adds the DigestInfo to a bare digest, which it recognises by its length. */
const DIGEST_INFO: Record<number, string> = {
  20: '3021300906052b0e03021a05000414',
  32: '3031300d060960864801650304020105000420',
  48: '3041300d060960864801650304020205000430',
  64: '3051300d060960864801650304020305000440',
};
const [MAX_SESSIONS, MAX_OBJECTS, IDLE_MS] = [16, 256, 30_000];
const SERIAL = 12_345_678;
const PASSWORD = 'password';
const EMPTY = Buffer.alloc(0);

interface StoredObject {
  readonly id: number;
  readonly type: number;
  readonly label: string;
  readonly domains: number;
  readonly capabilities: bigint;
  readonly algorithm: number;
  /** Counts the earlier objects with this type and ID. */
  readonly sequence: number;
  readonly content: Buffer;
  readonly key: DeviceKey;
}

/** The filters of a listing, by tag: the length of the value, and its test. */
const FILTERS: Record<number, [number, (object: StoredObject, value: Buffer) => boolean]> = {
  1: [2, ({ id }, value) => id === value.readUInt16BE()],
  2: [1, ({ type }, value) => type === value[0]],
  3: [2, ({ domains }, value) => (domains & value.readUInt16BE()) !== 0],
  4: [8, ({ capabilities }, value) => (~capabilities & value.readBigUInt64BE()) === 0n],
  5: [1, ({ algorithm }, value) => algorithm === value[0]],
  6: [40, ({ label }, value) => label === readLabel(value)],
};

class Refusal extends Error {}
function refuse(reason: keyof typeof ERROR): never {
  throw new Refusal(reason);
}

const readLabel = (bytes: Buffer): string => bytes.toString('latin1').replace(/\0+$/, '');
const labelBytes = (label: string): Buffer => Buffer.from(label.padEnd(40, '\0'), 'latin1');
const uint64 = (value: bigint): Buffer => Buffer.from(value.toString(16).padStart(16, '0'), 'hex');

/** Runs the command in a frame, and frames its result or error. */
function answer(message: Buffer, run: (command: number, payload: Buffer) => Buffer): Buffer {
  try {
    return frame(message[0]! | 0x80, run(message[0]!, message.subarray(3, 3 + message.readUInt16BE(1))));
  } catch (error) {
    if (error instanceof InvalidInput) return frame(COMMAND.error, Buffer.of(ERROR.invalidData));
    if (error instanceof Refusal)
      return frame(COMMAND.error, Buffer.of(ERROR[error.message as keyof typeof ERROR]));
    throw error;
  }
}

function describe({
  id,
  type,
  label,
  domains,
  capabilities,
  algorithm,
  sequence,
  content,
}: StoredObject): Buffer {
  const origin = type === TYPE.opaque || type === TYPE.authentication ? ORIGIN.imported : ORIGIN.generated;
  const delegated = type === TYPE.authentication ? capabilities : 0n;
  return Buffer.concat([
    uint64(capabilities),
    ...[id, KEYS[algorithm]?.size ?? content.length, domains].map(uint16),
    Buffer.of(type, algorithm, sequence, origin),
    labelBytes(label),
    uint64(delegated),
  ]);
}

export class YubiHsm extends MockDevice {
  readonly profile = 'yubihsm';
  readonly pin = `0001${PASSWORD}`;
  readonly outages = ['out of sessions', 'rebooting', 'refusing connections'];
  firmware: [major: number, minor: number, patch: number] = [2, 4, 0];
  readonly log = new YubiHsmLog();
  readonly #objects = new Map<string, StoredObject>();
  readonly #sequences = new Map<string, number>();
  readonly #sessions = new Map<number, Scp03Session>();
  /** The authentication key of each session. */
  readonly #callers = new WeakMap<Scp03Session, StoredObject>();
  #lastId = 0;
  /** The attestation key and certificate with ID 0, which no listing shows. */
  #factory: { readonly key: Party; readonly certificate: Buffer } | undefined;

  constructor() {
    super();
    this.#add('authentication', 38, CAPABILITY.all);
  }

  get placeholders() {
    return { '127.0.0.1:12345': `127.0.0.1:${this.port}` };
  }

  get objectCount() {
    return this.#objects.size;
  }

  /** An ID is unique only among the objects of one type. With 0, the device chooses it. */
  addKey(label: string, algorithm: string, id = 0): DeviceKey {
    const { signEcdsa, signEddsa, signPkcs, signPss, signHmac, verifyHmac, decryptOaep } = CAPABILITY;
    const signing = { ES: signEcdsa, Ed: signEddsa, RS: signPkcs, PS: signPss, HS: signHmac | verifyHmac }[
      algorithm.slice(0, 2)
    ]!;
    const [number] = Object.entries(KEYS).find(
      ([, key]) => key.kind === kindFor(algorithm) || key.hash === algorithm.replace('HS', 'sha'),
    )!;
    return this.#add(label, Number(number), algorithm === 'RSA-OAEP-256' ? decryptOaep : signing, id);
  }

  /** Adds an authentication key with every capability. */
  addLogin(id: number, password: string): void {
    const content = Buffer.concat([uint64(CAPABILITY.all), deriveKeys(password)]);
    this.#add('authentication', 38, CAPABILITY.all, id, content);
  }

  /** Installs the factory's attestation key. Without it, the device attests nothing. */
  async manufacture(intermediate: Party): Promise<void> {
    const key = await party(`YubiHSM Attestation (${SERIAL})`, 'rsa');
    const extensions = [...yubihsmDevice(String(SERIAL)), CA];
    this.#factory = { key, certificate: certify(key, intermediate, { extensions }) };
  }

  override expireSessions(): void {
    this.#sessions.clear();
  }

  override async beginOutage(outage: string): Promise<void> {
    // Sessions terminate in the device, so they survive a connector restart.
    if (outage !== 'refusing connections') this.expireSessions();
    if (outage === 'rebooting') this.log.boot();
    await super.beginOutage(outage);
  }

  protected createServer() {
    return createServer();
  }

  protected respond({ url }: IncomingMessage, body: Buffer): Reply {
    const isAway = this.outage === 'rebooting';
    if (url === '/connector/status')
      return {
        status: 200,
        body: `status=${isAway ? 'NO_DEVICE' : 'OK'}\nserial=*\nversion=3.0.5\npid=1\naddress=127.0.0.1\nport=${this.port}\n`,
      };
    if (url !== '/connector/api') return { status: 404 };
    return isAway
      ? { status: 500 }
      : { status: 200, body: answer(body, (command, payload) => this.#receive(command, payload)) };
  }

  /** Handles the commands that arrive unencrypted. */
  #receive(command: number, payload: Buffer): Buffer {
    for (const [id, { lastUsed }] of this.#sessions)
      if (Date.now() - lastUsed > IDLE_MS) this.#sessions.delete(id);
    if (3 + payload.length > (this.firmware[1] >= 4 ? 3136 : 2048)) refuse('wrongLength');
    if (command === COMMAND.echo || command === COMMAND.deviceInfo) return this.#run(command, payload);
    if (command === COMMAND.createSession) return this.#createSession(payload);
    if (command !== COMMAND.authenticateSession && command !== COMMAND.sessionMessage)
      refuse('invalidCommand');

    const id = payload[0]!;
    const session = this.#sessions.get(id);
    const isLogin = command === COMMAND.authenticateSession;
    if (session === undefined || session.isAuthenticated === isLogin) refuse('invalidSession');
    if (
      !session.verify(frame(command, payload)) ||
      (isLogin && !payload.subarray(1, 9).equals(session.hostCryptogram))
    ) {
      this.#sessions.delete(id);
      refuse('authenticationFailed');
    }
    if (isLogin) {
      session.isAuthenticated = true;
      this.log.record({ command, authKey: this.#callers.get(session)!.id });
      this.failedLogins--;
      return EMPTY;
    }
    return session.exchange(payload, (inner) => {
      if (inner[0] === COMMAND.closeSession) this.#sessions.delete(id);
      const caller = this.#callers.get(session)!;
      const reply = answer(inner, (command, payload) => this.#runAs(caller, command, payload));
      const length = inner.readUInt16BE(1);
      const target = length < 2 ? 0xffff : inner.readUInt16BE(3);
      // A failure is logged with its error code.
      const result = reply[0] === COMMAND.error ? reply[3]! : reply[0]!;
      this.log.record({ command: inner[0]!, length, authKey: caller.id, target, result });
      return reply;
    });
  }

  #runAs({ capabilities }: StoredObject, command: number, payload: Buffer): Buffer {
    const needed = SESSION_NEEDS[command] ?? ~(CAPABILITY.logEntries | CAPABILITY.getOption);
    if (command !== COMMAND.closeSession && (capabilities & needed) === 0n) refuse('insufficientPermissions');
    if (this.log.blocks(command)) refuse('logFull');
    return this.#run(command, payload);
  }

  #createSession(payload: Buffer): Buffer {
    const caller = this.#find(TYPE.authentication, payload);
    if (this.#sessions.size === MAX_SESSIONS || this.outage === 'out of sessions') refuse('sessionsFull');
    let id = 0;
    while (this.#sessions.has(id)) id++;
    // An imported key follows its delegated capabilities.
    const secret = caller.content.length === 0 ? deriveKeys(PASSWORD) : caller.content.subarray(8);
    const session = new Scp03Session(secret, payload.subarray(2));
    this.#callers.set(session, caller);
    this.log.record({ command: COMMAND.createSession, authKey: 0xffff, target: caller.id });
    this.#sessions.set(id, session);
    // A client with a wrong password aborts at the card's cryptogram, so a login counts as failed until it completes.
    this.failedLogins++;
    return Buffer.of(id, ...session.greeting);
  }

  #run(command: number, payload: Buffer): Buffer {
    // Most payloads start with an object's ID.
    const data = payload.subarray(2);
    const keyFor = (capability: bigint) => this.#find(TYPE.asymmetric, payload, capability).key;
    const mgf = () => MGF1[data[0]!] ?? refuse('invalidData');
    switch (command) {
      case COMMAND.echo:
        return payload;
      case COMMAND.deviceInfo: {
        if (payload[0] === 1) return Buffer.from('78CLUFX5000P');
        const serial = uint64(BigInt(SERIAL)).subarray(4);
        const logSizeAndUse = [62, this.log.entries.length];
        const algorithms = Array.from({ length: 55 }, (_, index) => index + 1);
        return Buffer.of(...this.firmware, ...serial, ...logSizeAndUse, ...algorithms);
      }
      case COMMAND.closeSession:
        return EMPTY;
      case COMMAND.storageInfo: {
        const free = this.isStorageFull ? 0 : MAX_OBJECTS - this.#objects.size;
        // Records, free records, pages, free pages, and the size of a page.
        return Buffer.concat([MAX_OBJECTS, free, 1024, 4 * free, 126].map(uint16));
      }
      case COMMAND.random:
        return randomBytes(payload.readUInt16BE());
      case COMMAND.logEntries:
        return this.log.read();
      case COMMAND.getOption:
        if (payload[0] === FORCE_AUDIT) return Buffer.of(this.log.forceAudit);
        return payload[0] === COMMAND_AUDIT ? this.log.levels() : refuse('invalidData');
      case COMMAND.setOption:
        if (payload[0] === FORCE_AUDIT)
          return this.log.setForceAudit(payload[3]!) ? EMPTY : refuse('invalidData');
        return payload[0] === COMMAND_AUDIT && this.log.setLevels(payload.subarray(3))
          ? EMPTY
          : refuse('invalidData');
      case COMMAND.putAuthentication:
        return this.#store(TYPE.authentication, payload);
      case COMMAND.putOpaque:
        return this.#store(TYPE.opaque, payload);
      case COMMAND.generateAsymmetric:
        return this.#store(TYPE.asymmetric, payload);
      case COMMAND.generateHmac:
        return this.#store(TYPE.hmac, payload);
      case COMMAND.generateWrap:
        return this.#store(TYPE.wrap, payload);
      case COMMAND.generateSymmetric:
        return this.#store(TYPE.symmetric, payload);
      case COMMAND.getOpaque:
        return this.#opaque(payload);
      case COMMAND.signAttestation:
        return this.#attest(this.#find(TYPE.asymmetric, payload), this.#attestationKey(data));
      case COMMAND.listObjects:
        return this.#list(payload);
      case COMMAND.objectInfo:
        return describe(this.#find(data[0]!, payload));
      case COMMAND.deleteObject:
        return this.#objects.delete(`${data[0]}/${payload.readUInt16BE()}`)
          ? EMPTY
          : refuse('objectNotFound');
      case COMMAND.publicKey: {
        const { algorithm, key } = this.#find(TYPE.asymmetric, payload);
        return Buffer.of(algorithm, ...key.publicBytes);
      }
      case COMMAND.signPkcs1:
        return keyFor(CAPABILITY.signPkcs).signPkcs1(
          Buffer.concat([Buffer.from(DIGEST_INFO[data.length] ?? '', 'hex'), data]),
        );
      case COMMAND.signPss:
        return keyFor(CAPABILITY.signPss).signPss(data.subarray(3), mgf(), data.readUInt16BE(1));
      case COMMAND.signEcdsa:
        // Clients pad a digest for P-521 with leading zeros, and the device reads it as a number.
        return keyFor(CAPABILITY.signEcdsa).signEcdsa(data.subarray(-64));
      case COMMAND.signEddsa:
        return keyFor(CAPABILITY.signEddsa).signEddsa(data);
      case COMMAND.decryptOaep: {
        const key = keyFor(CAPABILITY.decryptOaep);
        const end = 1 + key.publicBytes.length;
        hashOfLength(data.length - end);
        return key.decryptOaep(data.subarray(1, end), mgf(), data.subarray(end));
      }
      case COMMAND.signHmac: {
        const { algorithm, key } = this.#find(TYPE.hmac, payload, CAPABILITY.signHmac);
        return key.hmac(KEYS[algorithm]!.hash!, data);
      }
      case COMMAND.verifyHmac: {
        const { algorithm, key } = this.#find(TYPE.hmac, payload, CAPABILITY.verifyHmac);
        const name = KEYS[algorithm]!.hash!;
        const { length } = hash(name, '', 'buffer');
        return Buffer.of(Number(key.hmac(name, data.subarray(length)).equals(data.subarray(0, length))));
      }
      default:
        return refuse('invalidCommand');
    }
  }

  #find(type: number, id: Buffer, capability?: bigint): StoredObject {
    const object = this.#objects.get(`${type}/${id.readUInt16BE()}`) ?? refuse('objectNotFound');
    if (
      capability !== undefined &&
      ((object.capabilities & capability) === 0n || this.forbidden.has(object.label))
    )
      refuse('insufficientPermissions');
    return object;
  }

  #opaque(id: Buffer): Buffer {
    if (id.readUInt16BE() === 0) return this.#factory?.certificate ?? refuse('objectNotFound');
    return this.#find(TYPE.opaque, id).content;
  }

  /** An owner's attestation key takes its name from the certificate that has the same ID. */
  #attestationKey(id: Buffer): Party {
    if (id.readUInt16BE() === 0) return this.#factory?.key ?? refuse('objectNotFound');
    const { key } = this.#find(TYPE.asymmetric, id, CAPABILITY.signAttestation);
    return { name: new X509Certificate(this.#opaque(id)).subject.replace('CN=', ''), ...key.pair };
  }

  #attest({ id, capabilities, key }: StoredObject, signer: Party): Buffer {
    const name = `YubiHSM Attestation id:0x${uint16(id).toString('hex')}`;
    const isExportable = (capabilities & CAPABILITY.exportableUnderWrap) !== 0n;
    const extensions = [...yubihsmDevice(String(SERIAL)), ...yubihsmKey(ORIGIN.generated, isExportable)];
    return certify({ name, publicKey: key.pair.publicKey }, signer, { extensions });
  }

  #list(filters: Buffer): Buffer {
    let found = [...this.#objects.values()];
    for (let at = 0; at < filters.length;) {
      const [length, matches] = FILTERS[filters[at++]!] ?? refuse('invalidData');
      found = found.filter((object) => matches(object, filters.subarray(at, at + length)));
      at += length;
    }
    return Buffer.concat(found.map(({ id, type, sequence }) => Buffer.of(...uint16(id), type, sequence)));
  }

  /** Creates an object from its ID (0: any), label, domains, capabilities, algorithm and content. Returns the ID. */
  #store(type: number, payload: Buffer): Buffer {
    const algorithm = payload[52]!;
    let id = payload.readUInt16BE();
    if ((KEYS[algorithm]?.type ?? TYPE.opaque) !== type) refuse('invalidData');
    if (id === 0xffff) refuse('invalidId');
    if (this.#objects.has(`${type}/${id}`)) refuse('objectExists');
    if (this.#objects.size === MAX_OBJECTS || this.isStorageFull) refuse('storageFailed');
    while (id === 0 || this.#objects.has(`${type}/${id}`)) id = ++this.#lastId;
    const place = `${type}/${id}`;
    const sequence = this.#sequences.get(place) ?? 0;
    this.#sequences.set(place, (sequence + 1) % 256);
    this.#objects.set(place, {
      id,
      type,
      label: readLabel(payload.subarray(2, 42)),
      domains: payload.readUInt16BE(42),
      capabilities: payload.readBigUInt64BE(44),
      algorithm,
      sequence,
      content: payload.subarray(53),
      key: new DeviceKey(KEYS[algorithm]?.kind ?? 'secret'),
    });
    return uint16(id);
  }

  #add(label: string, algorithm: number, capabilities: bigint, id = 0, content: Buffer = EMPTY): DeviceKey {
    const { type } = KEYS[algorithm]!;
    const fields = [
      uint16(id),
      labelBytes(label),
      uint16(0xffff),
      uint64(capabilities),
      Buffer.of(algorithm),
      content,
    ];
    return this.#find(type, this.#store(type, Buffer.concat(fields))).key;
  }
}
