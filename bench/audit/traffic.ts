/**
 * Generates the audit entries of a busy broker. Entry n is deterministic, so benchmarks know which results to expect.
 */

import { hash } from 'node:crypto';
import type { EntryDraft } from '../../broker/audit/entry/entry.ts';

export const WORKLOADS = 500;
const KEYS = 50;
/** Every workload renews its credential after this many uses in total. */
const USES_PER_RENEWAL = 10_000;
export const TOKEN_SERIALS = ['3f1c2a7be0d94c11', '7a90b1c44d2e8f03'] as const;

const hex = (text: string): string => hash('sha256', text);
const POLICY = `sha256:${hex('policy')}`;
const CHAINS = [0, 1].map((ca) => [hex(`issuing CA ${ca}`), hex('root CA')]);

/**
 * Workload 0 makes 1/8 of all uses, and the last one 1/1,500. Workloads 1, 11, 21 and so on attest with the issuer
 * `github`.
 */
export const workloadName = (workload: number): string =>
  `spiffe://example.org/ns/team-${workload % KEYS}/sa/service-${workload}`;
export const keyOfWorkload = (workload: number): string => `team-${workload % KEYS}/key`;

/** The runtime manifest (`software-generation` entry) that the uses cite. */
export const GENERATION: EntryDraft = {
  kind: 'software-generation',
  subject: 'lastmile',
  operation: 'start',
  decision: 'allow',
  performed: 'yes',
  policy: POLICY,
  detail: {
    build: hex('build'),
    tokens: TOKEN_SERIALS.map((serial, i) => ({
      name: `hsm-${i}`,
      serial,
      firmware: `2.${i}`,
      module: hex('module'),
    })),
  },
};

type Caller = ReturnType<typeof makeCaller>;
const callers: { readonly renewal: number; readonly caller: Caller }[] = [];

function makeCaller(workload: number, renewal: number) {
  const repository = `example/service-${workload}`;
  const evidence = {
    kind: 'oidc',
    strength: 'observed',
    issuer: 'github',
    sub: `repo:${repository}:ref:refs/heads/main`,
    claims: { repository, run_id: String(renewal * WORKLOADS + workload) },
    issuedAt: 0,
    isBearer: true,
    digest: hex(`evidence ${workload} ${renewal}`),
  };
  const isAttested = workload % 10 === 1;
  return {
    subject: workloadName(workload),
    credential: hex(`credential ${workload} ${renewal}`),
    attested: isAttested ? { evidence: [evidence] } : undefined,
    authorities: isAttested ? undefined : CHAINS[workload % 2],
    peer: `10.1.${workload >> 8}.${workload & 255}:${32_768 + (renewal % 28_000)}`,
    key: keyOfWorkload(workload),
    rule: `team-${workload % KEYS}-uses-its-key`,
  };
}

/**
 * Returns use number n: usually a signature, otherwise a data key or a decryption. 1 in 100 is denied, and 1 in 10,000
 * ends `unknown`.
 */
export function generatedUse(n: number, generation: number): EntryDraft {
  const random = hash('sha512', String(n), 'buffer');
  const workload = Math.floor((random.readUInt32BE(0) / 2 ** 32) ** 3 * WORKLOADS);
  const renewal = Math.floor(n / USES_PER_RENEWAL);
  if (callers[workload]?.renewal !== renewal)
    callers[workload] = { renewal, caller: makeCaller(workload, renewal) };
  const { subject, credential, attested, authorities, peer, key, rule } = callers[workload]!.caller;
  const operation = workload % 5 < 4 ? 'sign' : n % 2 === 0 ? 'generate-data-key' : 'decrypt';
  const luck = random.readUInt32BE(4) % 10_000;
  const performed = luck < 100 ? 'no' : luck === 100 ? 'unknown' : 'yes';
  const isAllowed = performed !== 'no';
  const [input, output] = contents(
    operation,
    random.toString('base64url', 0, 32),
    random.toString('base64url', 32),
  );
  const token = TOKEN_SERIALS[random[8]! % 2]!;
  const draft = {
    kind: 'key-use',
    subject,
    credential,
    attested,
    authorities,
    peer,
    key,
    operation,
    version: isAllowed ? 1 + Math.floor(n / 4_000_000) : undefined,
    algorithm: operation === 'sign' ? 'ES256' : 'A256GCM',
    decision: isAllowed ? 'allow' : 'deny',
    rule: isAllowed ? rule : undefined,
    policy: POLICY,
    reason: performed === 'yes' ? undefined : isAllowed ? 'TOKEN_UNREACHABLE' : 'POLICY_DENIED',
    performed,
    input,
    output: performed === 'yes' ? output : undefined,
    attempts: isAllowed
      ? ([
          { token, outcome: performed === 'yes' ? 'ok' : 'failed', performed, micros: 80 + random[9]! },
        ] as const)
      : undefined,
    generation,
    latencyMicros: 400 + random[10]!,
  } as const;
  return draft;
}

function contents(
  operation: string,
  given: string,
  made: string,
): [EntryDraft['input'], EntryDraft['output']] {
  if (operation === 'sign')
    return [
      { kind: 'message', bytes: 312, sha256: given },
      { kind: 'signature', bytes: 64, sha256: made },
    ];
  if (operation === 'decrypt')
    return [
      { kind: 'ciphertext', bytes: 88, sha256: given },
      { kind: 'plaintext', bytes: 32 },
    ];
  return [
    { kind: 'data-key', bytes: 32 },
    { kind: 'ciphertext', bytes: 88, sha256: made },
  ];
}
