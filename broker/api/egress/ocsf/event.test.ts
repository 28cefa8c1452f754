import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import {
  distortedSamplesOf,
  entryText,
  samplesOf,
  TIME,
  WORKLOAD,
} from '../../../../test/fakes/audit/entry-samples.ts';
import { ENTRY_KINDS } from '../../../audit/entry/entry-format.ts';
import { leafHash } from '../../../audit/tlog/hash.ts';
import { OCSF_LINE_START, ocsfLine } from './event.ts';

const ORIGIN = 'example.org/lastmile/1';
const eventOf = (text: string) => JSON.parse(ocsfLine(text, ORIGIN));
const ALL = [...ENTRY_KINDS].flatMap((kind) => [...samplesOf(kind), ...distortedSamplesOf(kind)]);

/** Yields each field's path and type, as an index with dynamic mapping sees them. */
function* fieldsOf(value: unknown, path = ''): Generator<[string, string]> {
  if (Array.isArray(value)) {
    for (const item of value) yield* fieldsOf(item, `${path}[]`);
  }
  yield [path, Array.isArray(value) ? 'array' : typeof value];
  if (typeof value !== 'object' || Array.isArray(value)) return;
  for (const [name, member] of Object.entries(value)) yield* fieldsOf(member, `${path}.${name}`);
}

it('a key use names its actor, address, key, rule, outcome and place in the log', () => {
  const [text] = samplesOf('key-use');
  expect(eventOf(text)).toMatchObject({
    type_uid: 600399,
    activity_name: 'sign',
    time: Date.parse(TIME),
    status: 'Success',
    actor: {
      user: { uid: WORKLOAD, credential_uid: 'ab'.repeat(32) },
      authorizations: [{ decision: 'Allowed', policy: { name: 'payments-signs' } }],
    },
    src_endpoint: { ip: '10.1.2.3', port: 55120 },
    resources: [{ type: 'key', name: 'payments/jwt', version: '2' }],
    metadata: { log_name: ORIGIN, sequence: 4711, uid: leafHash(Buffer.from(text)).toString('base64url') },
    unmapped: { input_sha256: '01'.repeat(32), approval: 'a1', issuers: ['github'], tokens: ['3f1c'] },
    raw_data: text,
  });
});

it('gives each kind of entry a class, an outcome and a severity', () => {
  const summary = (text: string) => {
    const { type_uid, status, severity } = eventOf(text);
    return `${type_uid} ${status} ${severity}`.replace(' Informational', '');
  };
  expect(Object.fromEntries([...ENTRY_KINDS].map((kind) => [kind, samplesOf(kind).map(summary)]))).toEqual({
    'key-use': [
      '600399 Success',
      '600399 Success',
      '600399 Failure Low',
      '600399 Failure Low',
      '600399 Success',
    ],
    refusals: ['600399 Failure Low', '600399 Failure Low'],
    method: ['600301 Unknown', '600304 Success', '600302 Success'],
    'software-generation': ['600208 Success'],
    'key-proof': ['300499 Success', '300499 Success'],
    policy: ['300410 Success', '300410 Failure Low', '300499 Success'],
    token: ['300499 Success', '200401 New High'],
    approval: ['600399 Success'],
    attestation: ['300201 Success', '300299 Success'],
    freeze: ['300412 Success Medium'],
    unfreeze: ['300413 Success Medium'],
    log: [
      ...['600203 Success', '600204 Success', '600299 Success'],
      ...['200401 New High', '200401 New Low', '200401 Suppressed', '200402 New High', '200402 New'],
    ],
  });
  expect(eventOf(samplesOf('refusals')[0])).toMatchObject({ count: 9, start_time: Date.parse(TIME) });
  expect(eventOf(samplesOf('freeze')[0]).entity).toEqual({ type: 'workload', name: WORKLOAD });
});

it('an entry of an unknown kind is a Base Event that keeps its subject and key', () => {
  expect(eventOf(entryText('later', { operation: 'x', subject: WORKLOAD, key: 'k' }))).toMatchObject({
    class_uid: 0,
    type_uid: 99,
    unmapped: { kind: 'later', subject: WORKLOAD, key: 'k' },
  });
});

it('each field has one type, and no name comes from an entry', () => {
  const types = new Map<string, Set<string>>();
  for (const [path, type] of ALL.flatMap((text) => [...fieldsOf(eventOf(text))])) {
    types.set(path, (types.get(path) ?? new Set()).add(type));
  }
  expect([...types].filter(([, seen]) => seen.size > 1)).toEqual([]);
  expect([...types.keys()].filter((path) => path.includes('chosen'))).toEqual([]);
  const page = readFileSync(new URL('../../../../docs/reference/audit-formats.md', import.meta.url), 'utf8');
  const unmapped = [...types.keys()].flatMap((path) => /^\.unmapped\.(\w+)$/.exec(path)?.[1] ?? []);
  expect(unmapped).toContain('key');
  expect(unmapped.filter((name) => !page.includes(`\`${name}\``))).toEqual([]);
});

it('an event is one line of printable ASCII that contains the exact entry', () => {
  for (const text of ALL) {
    const line = ocsfLine(text, ORIGIN);
    expect(line).toMatch(/^[ -~]+$/);
    expect(line.startsWith(OCSF_LINE_START)).toBe(true);
    expect(JSON.parse(line).raw_data).toBe(text);
  }
});

it.each([
  ['[2001:db8::1]:443', { ip: '2001:db8::1', port: 443 }],
  ['::ffff:10.0.0.7:443', { ip: '10.0.0.7', port: 443 }],
  ['10.0.0.7', { ip: '10.0.0.7' }],
  ['::1', { ip: '::1' }],
  ['10.0.0.7:70000', { ip: '10.0.0.7' }],
  ['not an address', { name: 'unknown' }],
])('reads the peer %s', (peer, endpoint) => {
  const text = entryText('key-use', { operation: 'sign', subject: WORKLOAD, peer });
  expect(eventOf(text).src_endpoint).toEqual(endpoint);
});

it('every event has its whole `time` within the first 128 characters', () => {
  for (const text of ALL) {
    expect(ocsfLine(text, ORIGIN).slice(0, 128)).toContain(`"time":${eventOf(text).time},`);
  }
});
