/** Builds a request for each operation that a limit can cover. */

import { generateKeyPairSync, hash } from 'node:crypto';
import { BUILT, KEYS, LISTED_FILES, POOL } from '../model/terms.ts';
import type { Request } from '../world.ts';
import type { Turn } from './action.ts';
import { APPLICANT, produce, readingOf } from './data.ts';

const SSH_KEY = sshPublicKey();

function sshPublicKey(): string {
  const { x } = generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' });
  const blob = Buffer.concat([Buffer.from('\0\0\0\x0bssh-ed25519\0\0\0\x20'), Buffer.from(x, 'base64url')]);
  return `ssh-ed25519 ${blob.toString('base64')}`;
}

const message = Buffer.from('a report');

const PRODUCTIONS = {
  'sign-jwt': { key: KEYS.jwt, fields: { claims: Buffer.from('{"sub":"payout"}'), lifetimeSeconds: 300 } },
  'sign-certificate': {
    key: KEYS.ca,
    fields: { profile: 'leaf', publicKey: { spki: APPLICANT, subject: [{ type: 'CN', value: 'client' }] } },
  },
  'sign-ssh-certificate': {
    key: KEYS.ca,
    fields: { publicKey: SSH_KEY, type: 'user', principals: ['deploy'], lifetimeSeconds: 300 },
  },
  sign: { key: KEYS.code, fields: { message, algorithm: 'ES256' } },
  'sign-dsse': { key: KEYS.jwt, fields: { payloadType: 'text/plain', payload: message } },
  encrypt: { key: KEYS.data, fields: { plaintext: message } },
  'generate-data-key': { key: KEYS.data, fields: { length: 32 } },
  mac: { key: KEYS.mac, fields: { message, algorithm: 'HS256' } },
  random: { key: '', fields: { length: 16 } },
  'claim-key': { key: POOL, fields: { pool: POOL, algorithm: 'ES256' } },
};

/** The operation that produces the input of each of these. */
const READINGS = { verify: 'sign', 'verify-mac': 'mac', decrypt: 'encrypt', 're-encrypt': 'encrypt' };

export const TYPED = [...BUILT, 'sign-dsse'];
export const OPERATIONS = [...Object.keys(PRODUCTIONS), ...Object.keys(READINGS)];

/** Returns undefined if the operation needs an input that the broker does not produce now. */
export async function requestFor(
  { world, host }: Turn,
  workload: string,
  operation: string,
): Promise<Request | undefined> {
  if (operation in PRODUCTIONS) return { workload, operation, content: operation, ...PRODUCTIONS[operation] };
  if (!(await produce(world, host, READINGS[operation]))) return undefined;
  // Nobody else keeps it, so these reads change nothing for the service that holds data.
  const input = world.model.holdings.items.pop();
  return { ...readingOf(input), workload, operation };
}

export const MANIFEST = Buffer.from(
  LISTED_FILES.map((file) => `${hash('sha256', file)}  ${file}\n`).join(''),
);

/** Asks for the signature of one file of a checksum list. Each file contains its own name. */
export function listedFile(file: string): Request {
  const fields = { message: Buffer.from(file), algorithm: 'ES256', manifest: MANIFEST };
  return { workload: 'packager', operation: 'sign', key: KEYS.code, content: 'a list', file, fields };
}
