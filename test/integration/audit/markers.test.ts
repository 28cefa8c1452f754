// Plants a marker in every kind of content, and searches everything that a broker writes or sends.

import { hash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { methodsOf } from '../../../broker/base/methods.ts';
import { codec, declaredMethods } from '../../../broker/proto/codec.ts';
import { OPERATIONS } from '../../../policy/operations.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  issueSvid,
  operator,
  type RawAnswer,
  rawCall,
  rawClient,
  rawStream,
  status,
  untilStatus,
} from '../../fakes/instance/instance-clients.ts';
import { type InstancePerson, lastmile, makePerson, reject } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { type Channel, Channels, SINKS } from './markers/channels.ts';
import { LISTED, listed, occurrences, SECRET, secret } from './markers/marker.ts';
import {
  ASSOCIATED_DATA,
  CHECKSUM_LIST,
  GROUPS,
  KEYS,
  MAC_INPUT,
  PLAINTEXT,
  REQUESTS,
  RULES,
  workloadFor,
} from './markers/requests.ts';

const PATIENTLY = { timeout: 60_000, interval: 50 };
const LAST_TRACE = '5ca1ab1e'.repeat(4);
const ENTRY_CHANNELS = ['audit log', ...SINKS] as const;
/** For each other channel, something that it carries only once the requests have reached it. */
const CONTROLS = {
  webhook: ['approval.opened', 'approval.approved', 'approval.rejected', 'canary/sign'],
  traces: [Buffer.from(LAST_TRACE, 'hex'), 'SignJwt', 'POLICY_DENIED'],
  metrics: ['RATE_LIMITED'],
  'operational log': ['"level":"info"', 'canary/sign'],
};
/** What docs/guides/audit-retention.md lists. */
const LISTED_PLACES = [
  'sub',
  'read-claim',
  'predicate-type',
  'principal',
  'name',
  'reason',
  'encryption-context',
];

const channels = new Channels();
let instance: RunningInstance;
let admin: Awaited<ReturnType<typeof operator>>;
let client: ReturnType<typeof rawClient>;
let sam: InstancePerson;
/** `GROUP METHOD REASON` for each answer, with `OK` for success. */
const outcomes = new Set<string>();
/** Data keys, random bytes and MACs that the broker returned, and digests that would let one test a guess. */
const secrets: Buffer[] = [PLAINTEXT, MAC_INPUT, ASSOCIATED_DATA].map((one) => hash('sha256', one, 'buffer'));

type Reply = Record<string, Buffer | undefined> & { error?: { code: number } };
const METHODS = declaredMethods(['KeyUse', 'Attestation']);

function send(name: string, payload: Buffer, headers: Record<string, string> = {}): Promise<RawAnswer> {
  const { path, streaming } = methodsOf('workload').find((method) => method.name === name)!;
  return streaming ? rawStream(client, path, payload) : rawCall(client, path, payload, 30_000, headers);
}

async function call(group: string, name: string, request: object): Promise<RawAnswer & { reply?: Reply }> {
  const { requestType, responseType } = METHODS.find((method) => method.name === name)!;
  const payload = Buffer.from(codec(requestType).encode(request));
  const answer = await send(name, payload, { authorization: `Bearer ${secret('header')}` });
  const reply = answer.ok && codec<object, Reply>(responseType).decode(answer.ok);
  outcomes.add(`${group} ${name} ${reply?.error ? 'failed' : answer.reason || 'OK'}`);
  const returned = [reply?.['plaintext'], reply?.['random'], reply?.['mac']];
  secrets.push(...returned.filter((value): value is Buffer => Boolean(value?.length)));
  return { ...answer, ...(reply && { reply }) };
}

/** An approver must have their own copy of a message that cannot be shown. */
async function approve(id: string, message: unknown): Promise<void> {
  const args = ['approvals', 'approve', id, '--as', sam.id, '--jws-key', sam.keyFile, '--yes'];
  if (message instanceof Buffer) {
    const copy = join(instance.directory, '../message');
    writeFileSync(copy, message);
    args.push('--attachment', copy);
  }
  const { code, err } = await lastmile(instance, args);
  expect(code, err).toBe(0);
}

/** Under a quorum, the request is approved and used, and then asked for again and rejected. */
async function callWithVotes(group: string, name: string, request: object): Promise<Reply | undefined> {
  const first = await call(group, name, request);
  if (first.reason !== 'APPROVAL_REQUIRED') {
    // The repeat exceeds a limit or fails a guard.
    if (group === 'limit' || group === 'guard') await call(group, name, request);
    return first.reply;
  }
  const { message, manifest } = request as Record<string, unknown>;
  const signed = group === 'list' ? manifest : message;
  await approve(first.metadata['approval']!, name === 'Sign' ? signed : undefined);
  const { reply } = await call(group, name, request);
  const again = await call(group, name, request);
  if (again.reason === 'APPROVAL_REQUIRED') {
    expect(await reject(instance, sam, again.metadata['approval']!, 'not today')).toMatchObject({ code: 0 });
  }
  return reply;
}

async function becomeWorkload(spiffeId: string): Promise<void> {
  await issueSvid(instance, 'marker', { spiffeId });
  client?.close();
  client = rawClient(instance, 'payments', 'target', { svid: 'marker' });
}

async function plantMarkers(): Promise<void> {
  const ciphertexts = new Map<string, Buffer | undefined>();
  for (const [name, requestsFor] of Object.entries(REQUESTS)) {
    for (const i of requestsFor({ group: '', ciphertext: undefined }).keys()) {
      await becomeWorkload(workloadFor(name, i));
      for (const group of GROUPS) {
        const request = requestsFor({ group, ciphertext: ciphertexts.get(group) })[i]!;
        const reply = await callWithVotes(group, name, request);
        if (name === 'Encrypt' && i === 0) ciphertexts.set(group, reply?.['ciphertext']);
      }
    }
    await send(name, Buffer.from(`\xff${secret('undecodable')}`));
  }
}

async function prepare(directory: string): Promise<void> {
  sam = await makePerson(directory, 'sam');
  const rules = RULES.map((rule) => `  - ${JSON.stringify(rule)}\n`).join('');
  const canary = 'keys: [{ id: decoys, keys: ["canary/*"], canary: true }]';
  await endPolicyWith(directory, `${rules}${canary}\ngroups: { staff: [sam] }\napprovers:\n${sam.block}`);
  await channels.connect(directory);
}

beforeAll(async () => {
  instance = await startInstance({ prepare });
  admin = await operator(instance);
  for (const group of GROUPS) {
    for (const [name, key] of Object.entries(KEYS)) {
      await admin.admin('CreateKey', { key: `${group}/${name}`, ...key });
    }
  }
  await plantMarkers();
  await send('ListKeys', Buffer.alloc(0), { traceparent: `00-${LAST_TRACE}-${'1'.repeat(16)}-01` });
  const { logSize } = await status(admin);
  await untilStatus(admin, ({ sinks }) => sinks.every(({ nextLeaf }) => nextLeaf >= logSize));
}, 300_000);

afterAll(async () => {
  client?.close();
  admin?.close();
  await instance?.stop();
  channels.close();
});

function leaksIn(channel: Channel): string[] {
  const text = channels.textOf(channel, instance);
  return [...new Set([SECRET, ...secrets].flatMap((value) => occurrences(text, value)))];
}

it('finds a marker as text, in hex, and in both base64 alphabets at any alignment', () => {
  const value = Buffer.from('fbff3efbff3efbff3efbff3e', 'hex');
  for (const encoding of ['latin1', 'hex', 'base64', 'base64url'] as const) {
    for (const before of ['', 'a', 'ab']) {
      const text = Buffer.concat([Buffer.from(before), value, Buffer.from('z')]).toString(encoding);
      expect(occurrences(text, value), `${encoding} after "${before}"`).not.toEqual([]);
    }
  }
});

it('has requests for every method of the workload API, and for every operation', () => {
  expect(Object.keys(REQUESTS).sort()).toEqual(METHODS.map(({ name }) => name).sort());
  const log = channels.textOf('audit log', instance);
  expect(OPERATIONS.filter((operation) => !log.includes(`"operation":"${operation}"`))).toEqual([]);
});

it('gets each outcome that the rules are meant to give', () => {
  const typed = ['SignJwt', 'SignDsse', 'SignCertificate', 'SignSshCertificate'];
  const uses = ['Sign', 'Encrypt', 'Decrypt', 'ReEncrypt', 'Mac', 'GenerateDataKey', ...typed];
  const expected = [
    ...uses.flatMap((name) => [
      ...['plain', 'condition', 'limit', 'quorum'].map((group) => `${group} ${name} OK`),
      `unmet ${name} POLICY_DENIED`,
      `limit ${name} RATE_LIMITED`,
      `quorum ${name} APPROVAL_REQUIRED`,
    ]),
    ...typed.flatMap((name) => [`guard ${name} OK`, `plain ${name} REQUEST_INVALID`]),
    ...['SignStream', 'Verify', 'VerifyMac', 'GenerateRandom'].map((name) => `plain ${name} OK`),
    'plain SignStream failed',
    'plain Decrypt CIPHERTEXT_REJECTED',
    'guard SignJwt POLICY_DENIED',
    'trial Sign OK',
    'list Sign OK',
  ];
  expect(expected.filter((outcome) => !outcomes.has(outcome))).toEqual([]);
});

it.each(ENTRY_CHANNELS)('%s has the content that the manual lists, and no other', (channel) => {
  const text = channels.textOf(channel, instance);
  expect(LISTED_PLACES.filter((place) => !text.includes(listed(place)))).toEqual([]);
  expect(text).toContain('condition failed: No such key');
  expect(leaksIn(channel)).toEqual([]);
});

it('the evidence beside the log has an approved checksum list, and no other content', () => {
  const text = channels.textOf('evidence', instance);
  const list = CHECKSUM_LIST.toString('base64url');
  expect(text).toContain(list);
  expect(occurrences(text.replaceAll(list, ''), SECRET)).toEqual([]);
});

it.each(Object.entries(CONTROLS))('%s has no content', async (name, controls) => {
  const text = () => channels.textOf(name as Channel, instance);
  const unseen = () => controls.filter((control) => occurrences(text(), control).length === 0);
  await vi.waitFor(() => expect(unseen()).toEqual([]), PATIENTLY);
  expect(leaksIn(name as Channel)).toEqual([]);
  expect(occurrences(text(), LISTED)).toEqual([]);
});

it('`policy simulate` exits 5, and names the requests whose entries lack a claim that a rule reads', async () => {
  const { code, out, err } = await lastmile(instance, [
    'policy',
    'simulate',
    `${instance.directory}/policy.yaml`,
  ]);
  expect(out).toMatch(/sign-jwt +guard\/typed +[\d,…]+ +the rule guard-sign-jwt reads request\.jwt\.email/);
  expect(out).not.toMatch(/plain\/typed/);
  expect(err).toMatch(/the result is incomplete: \d+ requests cannot be judged/);
  expect(code).toBe(5);
});
