/** A policy with each kind of term for each operation, and requests with a marker in each kind of content. */

import { hash } from 'node:crypto';
import { OPERATIONS, type Operation, PURPOSE_OF, TYPED_OPERATIONS } from '../../../../policy/operations.ts';
import { SSH_REQUEST } from '../../../fakes/certificates/ssh-request.ts';
import { listed, secret } from './marker.ts';

const bytes = (place: string): Buffer => Buffer.from(secret(place));
const json = (value: object): Buffer => Buffer.from(JSON.stringify(value));
const isTyped = (operation: Operation): boolean => TYPED_OPERATIONS.some((one) => one === operation);

/** What each condition reads. The lookup of `email` fails with an error about its value. */
const READS_JWT = '({"a": true}[request.jwt.email] || request.jwt.user.role != "") && has(request.jwt.iban)';
const conditionFor = (operation: Operation): string =>
  operation === 'sign-jwt' ? READS_JWT : 'request.bytes >= 0';

/** The terms of the rules for the keys `NAME/*`. Undefined if the operation cannot have them. */
const TERMS: Record<string, (operation: Operation) => object | undefined> = {
  plain: () => ({}),
  condition: (operation) => ({ when: conditionFor(operation) }),
  unmet: (operation) => ({ when: `${conditionFor(operation)} && request.bytes > 99999` }),
  limit: () => ({ limits: [{ max: 1, per: '1h', by: 'rule' }] }),
  guard: (operation) => (isTyped(operation) ? { guards: [{ unique: guardFor(operation) }] } : undefined),
  trial: (operation) => ({
    mode: 'observe',
    until: new Date(Date.now() + 86_400_000).toISOString(),
    when: operation === 'sign-jwt' ? '{"a": true}[request.jwt.email]' : 'request.bytes > 99999',
  }),
  quorum: quorumFor,
  list: (operation) =>
    operation === 'sign'
      ? { quorum: { approvals: 1, of: 'staff', within: '1h', covers: 'manifest' } }
      : undefined,
  canary: () => undefined,
};

function quorumFor(operation: Operation): object | undefined {
  if (operation.startsWith('verify')) return undefined;
  const scope = PURPOSE_OF[operation] === 'sign' ? { blind: true } : { covers: 'rule', uses: 1 };
  return { quorum: { approvals: 1, of: 'staff', within: '1h', ...scope } };
}

function guardFor(operation: Operation): string {
  return operation === 'sign-jwt' ? 'request.jwt.email' : 'request.bytes';
}

export const GROUPS = Object.keys(TERMS);
export const KEYS = {
  sign: { purpose: 'sign', algorithms: ['ES256'] },
  typed: { purpose: 'sign', algorithms: ['ES256'] },
  encrypt: { purpose: 'encrypt', algorithms: ['A256GCM'] },
  raw: { purpose: 'encrypt', algorithms: ['A256GCM'] },
  mac: { purpose: 'mac', algorithms: ['HS256'] },
};
const CONSTRAINTS: Partial<Record<Operation, object>> = {
  'sign-certificate': { certificate: { profiles: ['root'] } },
  'sign-ssh-certificate': { ssh: { principals: ['*'], maxLifetime: '1h' } },
};

function keyFor(operation: Operation): string | undefined {
  if (operation === 'decrypt-raw') return 'raw';
  return isTyped(operation) ? 'typed' : PURPOSE_OF[operation];
}

function rulesFor(operation: Operation): object[] {
  return Object.entries(TERMS).flatMap(([group, termsFor]) => {
    const terms = termsFor(operation);
    if (terms === undefined) return [];
    // Only a dry run cannot have a pattern.
    const workloads = group === 'trial' ? WORKLOADS : ['spiffe://example.org/markers/*'];
    const names = { workloads, keys: [`${group}/${keyFor(operation)}`], operations: [operation] };
    return [{ id: `${group}-${operation}`, ...names, ...CONSTRAINTS[operation], ...terms }];
  });
}

export const PLAINTEXT = bytes('plaintext');
export const MAC_INPUT = bytes('mac-input');
export const ASSOCIATED_DATA = bytes('associated-data');
const CLAIMS = {
  sub: listed('sub'),
  iban: secret('claim'),
  email: secret('personal-claim'),
  [secret('claim-name')]: true,
  user: { role: listed('read-claim'), phone: secret('nested-claim'), [secret('nested-name')]: 1 },
  cards: [{ number: secret('claim-in-list') }],
};
const STATEMENT = {
  _type: 'https://in-toto.io/Statement/v1',
  subject: [{ name: secret('subject-name'), digest: { sha256: 'a'.repeat(64) }, uri: secret('subject-uri') }],
  predicateType: `https://example.org/${listed('predicate-type')}`,
  predicate: { token: secret('predicate') },
};
export const CHECKSUM_LIST = Buffer.from(`${hash('sha256', bytes('listed-file'))}  ${secret('file-name')}\n`);
const IN_TOTO = 'application/vnd.in-toto+json';
const CONTEXT = { reason: listed('reason') };
const BOUND = { associatedData: ASSOCIATED_DATA, encryptionContext: { row: listed('encryption-context') } };

export interface Target {
  /** The first segment of the keys' names, which selects the rules' terms. */
  readonly group: string;
  /** Of `PLAINTEXT`, once the group's key has encrypted it. */
  readonly ciphertext: Buffer | undefined;
}

function signRequests({ group }: Target): object[] {
  const request = { key: `${group}/sign`, algorithm: 'ES256', context: CONTEXT };
  return [
    { ...request, message: bytes('message') },
    { ...request, message: Buffer.from(secret('long-message').repeat(800)) },
    { ...request, message: Buffer.concat([Buffer.of(0xff), bytes('binary-message')]) },
    { ...request, digest: bytes('too-long-for-a-digest-of-this-algorithm') },
    { ...request, message: bytes('listed-file'), manifest: CHECKSUM_LIST },
    { ...request, message: bytes('listed-message'), manifest: bytes('malformed-list') },
    { ...request, openpgpCertification: { publicKey: bytes('malformed-key'), userId: bytes('user-id') } },
  ];
}

function decryptRequests({ group, ciphertext = bytes('ciphertext') }: Target): object[] {
  const request = { key: `${group}/encrypt`, ...BOUND };
  const raw = { version: 1, algorithm: 'A256GCM', iv: Buffer.alloc(12) };
  return [
    { ...request, ciphertext },
    { ...request, ciphertext, associatedData: bytes('wrong-associated-data') },
    { ...request, ciphertext: bytes('malformed-ciphertext') },
    { key: `${group}/raw`, ciphertext: bytes('raw-ciphertext'), associatedData: ASSOCIATED_DATA, raw },
  ];
}

function jwtRequests({ group }: Target): object[] {
  const request = { key: `${group}/typed`, algorithm: 'ES256', lifetimeSeconds: 60 };
  const exp = Math.floor(Date.now() / 1000) + 600;
  return [
    { ...request, claims: json(CLAIMS) },
    { ...request, claims: json({ ...CLAIMS, large: secret('large-claim').repeat(300) }) },
    { ...request, lifetimeSeconds: 0, payload: json({ ...CLAIMS, exp }) },
    { ...request, claims: json({ ...CLAIMS, aud: { not: secret('malformed-audience') } }) },
    { ...request, claims: Buffer.from(`{"a": ${secret('malformed-claims')}}`) },
    { ...request, claims: json(CLAIMS), type: `${secret('malformed-type')} ` },
    { ...request, claims: json(CLAIMS), certificate: bytes('malformed-certificate') },
  ];
}

function dsseRequests({ group }: Target): object[] {
  const request = { key: `${group}/typed`, algorithm: 'ES256', payloadType: IN_TOTO };
  return [
    { ...request, payload: json(STATEMENT) },
    { ...request, payloadType: 'text/plain', payload: bytes('payload') },
    { ...request, payload: json({ ...STATEMENT, _type: secret('malformed-statement') }) },
  ];
}

const signature = Buffer.alloc(64, 1);
const noContent = (): object[] => [{}];

/** The requests for each method of the workload listener. The first of each is valid if the method takes content. */
export const REQUESTS: Record<string, (target: Target) => object[]> = {
  Sign: signRequests,
  SignStream: (target) => signRequests(target).map((sign) => ({ requestId: '1', sign })),
  Verify: ({ group }) => [
    { key: `${group}/sign`, algorithm: 'ES256', message: bytes('verified-message'), signature },
    { key: `${group}/sign`, algorithm: 'ES256', digest: bytes('digest'), signature: bytes('signature') },
  ],
  Encrypt: ({ group }) => [
    { key: `${group}/encrypt`, algorithm: 'A256GCM', plaintext: PLAINTEXT, ...BOUND },
    { key: `${group}/encrypt`, algorithm: 'ES256', plaintext: PLAINTEXT },
  ],
  Decrypt: decryptRequests,
  ReEncrypt: decryptRequests,
  Mac: ({ group }) => [{ key: `${group}/mac`, algorithm: 'HS256', message: MAC_INPUT }],
  VerifyMac: ({ group }) => [
    { key: `${group}/mac`, algorithm: 'HS256', message: MAC_INPUT, mac: bytes('mac-of-32-byte') },
    { key: `${group}/mac`, algorithm: 'HS256', message: MAC_INPUT, mac: bytes('mac') },
  ],
  GenerateDataKey: ({ group }) => [{ key: `${group}/encrypt`, length: 32, ...BOUND }],
  GenerateRandom: () => [{ length: 32 }],
  SignJwt: jwtRequests,
  SignDsse: dsseRequests,
  SignCertificate: ({ group }) => [
    {
      key: `${group}/typed`,
      algorithm: 'ES256',
      profile: 'root',
      publicKey: { subject: [{ type: 'CN', value: listed('name') }] },
    },
    { key: `${group}/typed`, algorithm: 'ES256', profile: 'root', csr: bytes('malformed-csr') },
  ],
  SignSshCertificate: ({ group }) => {
    const request = { ...SSH_REQUEST, key: `${group}/typed`, algorithm: 'ES256' };
    return [
      {
        ...request,
        principals: [listed('principal')],
        publicKey: `${request.publicKey} ${secret('comment')}`,
      },
      { ...request, publicKey: secret('malformed-ssh-key') },
    ];
  },
  ClaimKey: () => [{ pool: 'none', algorithm: 'ES256' }],
  Attest: () => [{ evidence: [{ kind: 'oidc', content: bytes('bearer-token') }] }],
  GetChallenge: () => [{ tpmKeys: bytes('malformed-tpm-keys') }],
  RenewCertificate: () => [{ publicKey: bytes('malformed-public-key') }],
  GetTrail: () => [{ pageToken: secret('page-token') }],
  GetPublicKey: ({ group }) => [{ key: `${group}/sign` }],
  ConfirmKeyVersion: ({ group }) => [{ key: `${group}/sign`, version: 1 }],
  GetIdentity: noContent,
  GetReceipt: noContent,
  ListKeys: noContent,
  ListOwnApprovals: noContent,
  WatchKeys: noContent,
  WithdrawOwnApproval: noContent,
};

/** The log only counts a workload's repeated refusals, so each request comes from a workload of its own. */
export const workloadFor = (method: string, index: number): string =>
  `spiffe://example.org/markers/${method}-${index}`;
const WORKLOADS = Object.entries(REQUESTS).flatMap(([method, requestsFor]) =>
  requestsFor({ group: '', ciphertext: undefined }).map((_, i) => workloadFor(method, i)),
);

const KEYLESS: readonly Operation[] = ['random', 'claim-key'];
export const RULES: readonly object[] = [
  ...OPERATIONS.filter((operation) => !KEYLESS.includes(operation)).flatMap(rulesFor),
  { id: 'random', workloads: WORKLOADS, operations: ['random'] },
];
