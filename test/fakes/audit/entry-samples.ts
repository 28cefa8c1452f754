/** Audit entries of every kind, as the log stores them. A new kind needs a sample here, and a class in OCSF. */

import type { EntryDraft, EntryKind } from '../../../broker/audit/entry/entry.ts';
import { writeEntry } from '../../../broker/audit/entry/entry-format.ts';
import { JsonBytes } from '../../../broker/audit/entry/json-bytes.ts';

export const WORKLOAD = 'spiffe://example.org/ns/payments/sa/api';
export const TIME = '2026-03-01T12:00:00.123Z';

type Sample = Partial<EntryDraft> & { readonly operation: string };

const CALLER = { subject: WORKLOAD, credential: 'ab'.repeat(32), peer: '10.1.2.3:55120' };
const OPERATOR = {
  subject: 'spiffe://example.org/human/olga',
  peer: '[2001:db8::1]:40000',
  rule: 'operators',
};
const DENIED = { decision: 'deny', reason: 'POLICY_DENIED' } as const;
const KEY = { key: 'payments/jwt', version: 2 };
const FROZEN = { what: 'workload', whom: WORKLOAD, why: 'INC-12' };
const ANOMALY = {
  id: 'canary-1',
  signal: 'canary',
  workload: WORKLOAD,
  key: 'master',
  text: 'used a canary',
};
const ATTESTED = {
  evidence: [{ kind: 'oidc', issuer: 'github', claims: { 'chosen.by.user': 'main' } }],
  onBehalfOf: { subject: 'spiffe://example.org/human/alice' },
};

const SAMPLES: Readonly<Record<EntryKind, readonly Sample[]>> = {
  'key-use': [
    {
      ...CALLER,
      ...KEY,
      operation: 'sign',
      algorithm: 'ES256',
      rule: 'payments-signs',
      policy: `sha256:${'cd'.repeat(32)}`,
      performed: 'yes',
      request: 'A'.repeat(22),
      traceId: 'ef'.repeat(16),
      credentialKey: '12'.repeat(32),
      attested: ATTESTED,
      callerContext: { tool: 'cosign', artefact: 'app.tar', reason: 'release', ticket: 'REL-1' },
      input: { kind: 'message', bytes: 3, sha256: Buffer.alloc(32, 1).toString('base64url') },
      output: { kind: 'signature', bytes: 64, sha256: Buffer.alloc(32, 2).toString('base64url') },
      attempts: [{ token: '3f1c', outcome: 'ok', performed: 'yes', micros: 84 }],
      inputs: { approval: { id: 'a1', votes: [3] }, encryption: { 'chosen.by.user': '7' } },
    },
    { ...CALLER, ...KEY, operation: 'sign-certificate', detail: { certificate: { serial: '01' } } },
    { ...CALLER, ...DENIED, operation: 'decrypt', key: 'é\u001b[2J\n😀'.repeat(40) },
    { ...CALLER, ...KEY, operation: 'verify-mac', performed: 'yes', detail: { valid: false } },
    { ...KEY, operation: 'sign-crl' },
  ],
  refusals: [
    { ...DENIED, subject: WORKLOAD, operation: 'sign', detail: { count: 9, from: TIME, to: TIME, first: 3 } },
    { operation: 'gateway.handshake', decision: 'deny', detail: { count: 2, reasons: { expired: 2 } } },
  ],
  method: [
    { ...OPERATOR, ...KEY, operation: 'Admin.CreateKey', performed: 'unknown', detail: { stage: 'begun' } },
    { ...OPERATOR, ...KEY, operation: 'Admin.DestroyKey', performed: 'yes', detail: { tokens: ['a', 'b'] } },
    { ...OPERATOR, operation: 'Audit.Query' },
  ],
  'software-generation': [{ operation: 'start', detail: { tokens: [{ serial: '3f1c' }] } }],
  'key-proof': [
    { ...KEY, operation: 'prove' },
    { ...KEY, operation: 'record-public-key', reason: 'TOKEN_UNREACHABLE', performed: 'no' },
  ],
  policy: [
    { operation: 'activate', policy: 'sha256:01', detail: { before: 'sha256:00', after: 'sha256:01' } },
    { operation: 'activate', decision: 'deny', detail: { offered: 'sha256:02', why: 'not YAML' } },
    { operation: 'rule.idle' },
  ],
  token: [
    { operation: 'state', detail: { token: 'a', state: 'down' } },
    { ...KEY, operation: 'reconcile-finding', decision: 'deny', detail: { finding: 'bypass', name: 'a' } },
  ],
  approval: [{ ...OPERATOR, operation: 'Approvals.Approve', detail: { approval: 'a1', approver: 'anna' } }],
  attestation: [
    { ...CALLER, operation: 'Attestation.Attest', attested: ATTESTED, detail: { certificate: 'ab' } },
    { subject: WORKLOAD, operation: 'evidence' },
  ],
  freeze: [{ ...OPERATOR, operation: 'Admin.Freeze', performed: 'yes', detail: FROZEN }],
  unfreeze: [{ ...OPERATOR, operation: 'Admin.Unfreeze', performed: 'yes', detail: FROZEN }],
  log: [
    { operation: 'log.open', detail: { previous: 'closed' } },
    { operation: 'log.close' },
    { operation: 'log.heads', detail: { root: 'AA', subjects: 1 } },
    { operation: 'anomaly.finding', detail: { ...ANOMALY, severity: 'alert' } },
    { operation: 'anomaly.finding', detail: { ...ANOMALY, severity: 'notice' } },
    { operation: 'anomaly.finding', detail: { ...ANOMALY, severity: 'alert', expected: 'a drill' } },
    { operation: 'anomaly.update', detail: { finding: 'canary-1', alertReason: 'two signals' } },
    { operation: 'anomaly.update', detail: { finding: 'canary-1', destination: 'chat' } },
  ],
};

export function entryText(kind: string, sample: Sample, leaf = 4711): string {
  const out = new JsonBytes(1024);
  const draft: EntryDraft = { kind: kind as EntryKind, subject: 'lastmile', decision: 'allow', ...sample };
  writeEntry(out, draft, { leaf, time: TIME, salt: 'A'.repeat(22), seq: 17, prev: '' });
  return out.buffer.toString('utf8', 0, out.length);
}

/** @throws Error if the kind has no sample */
export function samplesOf(kind: string): string[] {
  const samples: readonly Sample[] = SAMPLES[kind as EntryKind] ?? [];
  if (samples.length === 0) throw new Error(`add a sample of the kind ${kind} to entry-samples.ts`);
  return samples.map((sample) => entryText(kind, sample));
}

/** Each sample without its optional members, and with each of those and of its `detail` replaced by other types. */
export function distortedSamplesOf(kind: string): string[] {
  const values = ['', 'text', 7, true, ['a'], { chosen: 1 }];
  const distort = (members: object): object[] =>
    values.map((value) => Object.fromEntries(Object.keys(members).map((name) => [name, value])));
  return samplesOf(kind).flatMap((text) => {
    const { v, leaf, time, subject, operation, decision, ...optional } = JSON.parse(text);
    const required = { v, leaf, time, subject, operation, decision, kind };
    const details = distort(optional.detail ?? {}).map((detail) => ({ ...optional, detail }));
    return [{}, ...distort(optional), ...details].map((more) => JSON.stringify({ ...more, ...required }));
  });
}
