/**
 * A mock of the REST API of a NetHSM with software 3.1 or 5.1. Roles, status codes and checks follow docs/nethsm-api.yaml and
 * src/keyfender in Nitrokey/nethsm. Change it only to match those, never to suit the broker.
 * It has no namespaces, certificates, key import or AES operations.
 */

import { hash, randomBytes, X509Certificate } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { createServer } from 'node:https';
import { SvidIssuer } from '../../fakes/identity/svid-files.ts';
import { DeviceKey, hashOfLength, InvalidInput, type KeyKind, kindFor } from './device-key.ts';
import { MockDevice, type Reply } from './mock-device.ts';

const USERS: Record<string, { passphrase: string; role: string }> = {
  admin: { passphrase: 'administrator passphrase', role: 'Administrator' },
  operator: { passphrase: 'operator passphrase', role: 'Operator' },
};

/** Each key type, with the prefix of its mechanisms and the only digest length that its ECDSA accepts. */
const TYPES: Record<string, { kind?: KeyKind; prefix: string; digestBytes?: number }> = {
  RSA: { prefix: 'RSA_' },
  Curve25519: { kind: 'Ed25519', prefix: 'EdDSA_' },
  EC_P256: { kind: 'P-256', prefix: 'ECDSA_', digestBytes: 32 },
  EC_P384: { kind: 'P-384', prefix: 'ECDSA_', digestBytes: 48 },
  EC_P521: { kind: 'P-521', prefix: 'ECDSA_', digestBytes: 64 },
  Generic: { kind: 'secret', prefix: 'AES_' },
};

const SYSTEM = {
  softwareBuild: 'mock',
  firmwareVersion: '1.0',
  hardwareVersion: 'mock',
  deviceId: 'ABCDEFGHIJ',
  akPub: {},
  pcr: {},
};

/** The one role that may use a route. Both roles may use the other routes. */
const ROLES: Record<string, string> = {
  'GET /system/info': 'Administrator',
  'POST /keys/generate': 'Administrator',
  'DELETE /keys/ID': 'Administrator',
  'POST /random': 'Operator',
  'POST /keys/ID/sign': 'Operator',
  'POST /keys/ID/decrypt': 'Operator',
};

interface StoredKey {
  readonly type: string;
  readonly mechanisms: readonly string[];
  readonly label: string | undefined;
  readonly key: DeviceKey;
  operations: number;
  /** The value of `operations` in the device's database. */
  saved: number;
}

const json = (value: unknown, status = 200, headers = {}): Reply => ({
  status,
  headers: { 'content-type': 'application/json', ...headers },
  body: JSON.stringify(value),
});
const failure = (status: number, message: string): Reply => json({ message }, status);

function check(condition: boolean, message: string): asserts condition {
  if (!condition) throw new InvalidInput(message);
}
const checkId = (id: string): void => check(/^[a-zA-Z0-9][\w.-]{0,127}$/.test(id), 'invalid ID');

function publicPart({ type, key }: StoredKey) {
  if (type === 'Generic') return undefined;
  if (type === 'RSA') return { modulus: key.publicBytes.toString('base64'), publicExponent: 'AQAB' };
  return {
    data: (type === 'Curve25519' ? key.publicBytes : Buffer.of(4, ...key.publicBytes)).toString('base64'),
  };
}

function sign({ type, mechanisms, key }: StoredKey, mode: string, message: Buffer): Buffer {
  check(
    mechanisms.includes(type === 'RSA' ? `RSA_Signature_${mode}` : `${mode}_Signature`),
    'mechanism not allowed',
  );
  if (mode === 'EdDSA') return key.signEddsa(message);
  if (mode === 'PKCS1') return key.signPkcs1(message);
  if (mode === 'ECDSA') {
    check(message.length === TYPES[type]!.digestBytes, 'wrong digest length');
    return key.signEcdsa(message);
  }
  const name = hashOfLength(message.length);
  check(mode === `PSS_${name.toUpperCase()}`, 'wrong digest length');
  return key.signPss(message, name, message.length);
}

function decrypt({ mechanisms, key }: StoredKey, mode: string, ciphertext: Buffer): Buffer {
  check(mechanisms.includes(`RSA_Decryption_${mode}`), 'mechanism not allowed');
  if (!mode.startsWith('OAEP_')) throw new Error(`the mock does not implement decryption with ${mode}`);
  // The API has no parameter for an OAEP label.
  const name = mode.slice('OAEP_'.length);
  return key.decryptOaep(ciphertext, name, hash(name, '', 'buffer'));
}

export class NetHsm extends MockDevice {
  readonly profile = 'nethsm';
  readonly pin = USERS['operator']!.passphrase;
  readonly outages = [
    'locked',
    'rate-limiting every user',
    'cut off from its database',
    'refusing connections',
  ];
  override readonly neverLocks = true;
  readonly #keys = new Map<string, StoredKey>();
  readonly #lastFailedLogin = new Map<string, number>();
  readonly #users = structuredClone(USERS);
  #fingerprint = '';
  /** Labels need 5.1. Module 2 sends none. */
  software: '3.1' | '5.1' = '3.1';
  /** The requests that carried a passphrase and came from another client than Nitrokey's module. */
  directRequests = 0;

  get placeholders() {
    return {
      'nethsm.example.org': `127.0.0.1:${this.port}`,
      FINGERPRINT: this.#fingerprint,
      PASSPHRASE: USERS['admin']!.passphrase,
    };
  }

  get objectCount() {
    return this.#keys.size;
  }

  addKey(id: string, algorithm: string): DeviceKey {
    const type = Object.keys(TYPES).find((name) => TYPES[name]!.kind === kindFor(algorithm)) ?? 'RSA';
    const signature = {
      ES: 'ECDSA_Signature',
      Ed: 'EdDSA_Signature',
      RS: 'RSA_Signature_PKCS1',
      PS: `RSA_Signature_PSS_SHA${algorithm.slice(2)}`,
    }[algorithm.slice(0, 2)]!;
    this.#generate(id, type, [algorithm === 'RSA-OAEP-256' ? 'RSA_Decryption_OAEP_SHA256' : signature], 2048);
    return this.#keys.get(id)!.key;
  }

  /** Saves the counters, as the device does every hour and before an orderly reboot. Uses `during` the write are lost. */
  async saveCounters(during?: () => Promise<unknown>): Promise<void> {
    for (const stored of this.#keys.values()) stored.saved = stored.operations;
    await during?.();
    for (const stored of this.#keys.values()) stored.operations = stored.saved;
  }

  /** Loses the uses since the counters were saved. */
  cutPower(): void {
    for (const stored of this.#keys.values()) stored.operations = stored.saved;
    this.expireSessions();
  }

  /** Changes the Operator's passphrase, as Nitrokey's tools would. */
  setPassphrase(passphrase: string): void {
    this.#users['operator']!.passphrase = passphrase;
  }

  protected async createServer() {
    const { certificate, key } = await (await SvidIssuer.create()).issue([
      { type: 'ip', value: '127.0.0.1' },
    ]);
    this.#fingerprint = new X509Certificate(certificate).fingerprint256;
    return createServer({ cert: certificate, key });
  }

  protected respond({ method, url, headers }: IncomingMessage, body: Buffer): Reply {
    const path = url!.replace(/^\/api\/v1|\?.*/g, '');
    const isLocked = this.outage === 'locked';
    if (headers.authorization !== undefined && headers['user-agent'] === undefined) this.directRequests++;
    if (path === '/info') return json({ vendor: 'Nitrokey GmbH', product: 'NetHSM' });
    if (path === '/health/state') return json({ state: isLocked ? 'Locked' : 'Operational' });
    if (path === '/health/alive') return { status: isLocked ? 200 : 412 };
    if (isLocked) return failure(412, 'not operational');
    if (path === '/health/ready') return { status: 200 };
    if (headers.authorization === undefined) return failure(401, 'no credentials');

    const [name = '', passphrase] = atob(headers.authorization.slice('Basic '.length)).split(/:(.*)/s);
    const user = this.#users[name];
    const isValid = user !== undefined && user.passphrase === passphrase;
    if (!isValid) this.failedLogins++;
    // After a failed login, the device refuses that user at that address for a second, whatever the passphrase.
    if (
      this.outage === 'rate-limiting every user' ||
      Date.now() - (this.#lastFailedLogin.get(name) ?? 0) < 1000
    )
      return failure(429, 'too many requests');
    // A user who cannot be looked up gets the answer to a wrong passphrase.
    if (!isValid || this.outage === 'cut off from its database') {
      this.#lastFailedLogin.set(name, Date.now());
      return failure(401, 'wrong credentials');
    }
    try {
      return this.#route(`${method} ${path}`, user.role, body, new URL(url!, 'https://device').searchParams);
    } catch (error) {
      if (error instanceof InvalidInput) return failure(400, error.message);
      throw error;
    }
  }

  #route(request: string, role: string, body: Buffer, query: URLSearchParams): Reply {
    const pattern = /(?<= \/(?:keys|users)\/)(?!generate$)[^/]*/;
    const [route, id = ''] = [request.replace(pattern, 'ID'), pattern.exec(request)?.[0]];
    if ((ROLES[route] ?? role) !== role) return failure(403, 'wrong role');
    const input = body[0] === 0x7b ? JSON.parse(body.toString()) : {};
    switch (route) {
      case 'GET /system/info':
        return json({ ...SYSTEM, softwareVersion: this.software });
      case 'GET /users/ID':
        return id in USERS ? json({ realName: id, role: USERS[id]!.role }) : failure(404, 'no such user');
      case 'POST /users/ID/passphrase':
        if (role === 'Operator' && id !== 'operator') return failure(403, 'another user');
        check(input.passphrase.length >= 10, 'the passphrase is too short');
        this.#users[id]!.passphrase = input.passphrase;
        return { status: 204 };
      case 'POST /random':
        check(input.length >= 1 && input.length <= 1024, 'invalid length');
        return json({ random: randomBytes(input.length).toString('base64') });
      case 'GET /keys':
        return json(this.#list(this.software === '3.1' ? null : query.get('label')));
      case 'POST /keys/generate':
        return this.#generate(
          input.id || randomBytes(10).toString('hex'),
          input.type,
          input.mechanisms,
          input.length,
          input.label,
        );
    }

    checkId(id);
    const stored = this.#keys.get(id);
    if (stored === undefined || route === 'GET /keys/ID/cert') return failure(404, 'not found');
    const isRestricted = this.forbidden.has(id);
    const use = (operation: typeof sign, from: string, to: string): Reply => {
      if (isRestricted) return failure(403, "the operator has none of the key's tags");
      const result = operation(stored, input.mode, Buffer.from(input[from], 'base64'));
      stored.operations++;
      return json({ [to]: result.toString('base64') });
    };
    switch (route) {
      case 'GET /keys/ID':
        return json({
          ...stored,
          key: undefined,
          saved: undefined,
          public: publicPart(stored),
          restrictions: isRestricted ? { tags: ['other'] } : {},
        });
      case 'DELETE /keys/ID':
        this.#keys.delete(id);
        return { status: 204 };
      case 'POST /keys/ID/sign':
        return use(sign, 'message', 'signature');
      case 'POST /keys/ID/decrypt':
        return use(decrypt, 'encrypted', 'decrypted');
      default:
        throw new Error(`the mock does not implement ${request}`);
    }
  }

  #checkLabel(label: string): void {
    check(this.software !== '3.1', 'unknown field');
    check(Buffer.byteLength(label) <= 32, 'the label is too long');
  }

  #list(label: string | null) {
    if (label !== null) this.#checkLabel(label);
    return [...this.#keys].filter(([, key]) => label === null || key.label === label).map(([id]) => ({ id }));
  }

  #generate(id: string, type: string, mechanisms: readonly string[], length: number, label?: string): Reply {
    if (label !== undefined) this.#checkLabel(label);
    const known = TYPES[type];
    checkId(id);
    check(known !== undefined, 'unknown key type');
    check(type !== 'RSA' || (length >= 1024 && length <= 8192), 'invalid length');
    check(
      mechanisms.length > 0 && mechanisms.every((name) => name.startsWith(known.prefix)),
      'invalid mechanisms',
    );
    check(!this.#keys.has(id), 'the ID is in use');
    if (this.isStorageFull) return failure(500, 'cannot write to the store');
    this.#keys.set(id, {
      type,
      mechanisms,
      label,
      key: new DeviceKey(known.kind ?? `RSA-${length}`),
      operations: 0,
      saved: 0,
    });
    return json({ id }, 201, { location: `/api/v1/keys/${id}` });
  }
}
