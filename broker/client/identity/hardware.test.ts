// @module-tag heavy

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { FakeAttestation, unsignedJwt } from '../../../test/fakes/identity/fake-attestation.ts';
import { SvidIssuer } from '../../../test/fakes/identity/svid-files.ts';
import { refusal } from '../../../test/fakes/network/fake-broker.ts';
import { TransportFixture } from '../../../test/fakes/network/transport-fixture.ts';
import { validateClientProfile } from '../../cli/shared/profile.ts';
import { evidenceBinding } from '../../proto/hardware-evidence.ts';
import { AGENT_OPTIONS } from '../agent/core/agent.ts';
import { readSettings } from '../agent/core/settings.ts';
import { type ConnectOptions, type HardwareEvidenceSource, LastmileClient } from '../client.ts';

const issuer = await SvidIssuer.create();
let fixture: TransportFixture;
let broker: FakeAttestation;
let now: number;
beforeEach(async () => {
  fixture = await TransportFixture.start(issuer);
  broker = new FakeAttestation(fixture.broker);
  now = 0;
});
afterEach(() => fixture.stop());

const callback: HardwareEvidenceSource = {
  from: 'callback',
  kind: 'nitro',
  get: ({ binding }) => Buffer.from(Buffer.from(binding).toString('hex')),
};
const shell = (script: string, ...args: string[]) =>
  ({ from: 'command', kind: 'sgx', command: ['sh', '-c', script, 'sh', ...args] }) as const;
const open = async (evidence: ConnectOptions['evidence'] = callback, more = {}) =>
  new LastmileClient(await fixture.open({ deadlineMs: 30_000, evidence, ...more }, { now: () => now }));
/** Returns the credential that a call was sent with. */
const use = async (client: LastmileClient, options = {}) =>
  Buffer.from((await client.generateRandom(1, options)).random).toString();

describe('hardware evidence sources', () => {
  test("gives each source a value that binds the broker's challenge to the client key, and sends its evidence after any JWTs", async () => {
    const getChallenge = fixture.broker.answers.get('GetChallenge')!;
    let challenge = Buffer.alloc(0);
    fixture.broker.answers.set('GetChallenge', async (...args) => {
      const response = (await getChallenge(...args)) as { challenge: typeof challenge };
      challenge = response.challenge;
      return response;
    });
    const jwt = unsignedJwt({});
    const command = shell('cat; printf %s/%s "$LASTMILE_BINDING" "$1"', '$HOME; *');
    await use(await open([callback, command, { from: 'callback', get: () => jwt }]));
    const { evidence, jkt } = broker.issued[0]!;
    const binding = evidenceBinding(challenge, jkt).toString('hex');
    expect(evidence).toEqual([`oidc ${jwt}`, `nitro ${binding}`, `sgx ${binding}/$HOME; *`]);
  });

  test.each([
    [shell('printf "no\\033device\\n" >&2; exit 3'), 'the command `sh`: it exited with 3: no device'],
    [shell('kill $$'), 'it exited with SIGTERM'],
    [shell('true'), 'it returned nothing'],
    [shell('exec cat /dev/zero'), 'it printed more than 262144 bytes'],
    [{ ...shell(''), command: ['/nonexistent'] }, 'it cannot be started (ENOENT)'],
    [{ ...callback, get: () => 'text' }, 'the callback: it must return a Uint8Array'],
    [{ ...callback, get: () => Buffer.alloc(300_000) }, 'it returned more than 262144 bytes'],
    [{ ...callback, get: () => Promise.reject(new Error('no NSM')) }, 'the callback: no NSM'],
  ])('a failing source is reported, and nothing is sent: %#', async (source, message) => {
    await expect(use(await open(source as never))).rejects.toMatchObject({
      reason: 'EVIDENCE_UNAVAILABLE',
      performed: 'no',
      message: expect.stringContaining(message),
    });
    expect(broker.attempts).toBe(0);
  });

  test.each([
    [{ evidence: { from: 'tpm', tcti: 1 } }, '`tcti` string'],
    [{ evidence: { from: 'tpm', tcit: 'none' } }, 'no other property'],
    [{ evidence: [1, 2].map(() => ({ from: 'tpm', tcti: 'none' })) }, 'only one source'],
    [{ evidence: { from: 'command', command: ['true'] } }, '`kind`'],
    [{ evidence: { from: 'command', kind: 'sgx', command: 'true' } }, '`command`: a list'],
    [{ evidence: { from: 'command', kind: 'sgx', command: [] } }, '`command`: a list'],
    [{ evidence: { from: 'callback', kind: 'sgx' } }, 'needs `get`'],
    [{ evidence: { ...callback, kind: 'tpm' } }, '`kind`'],
    [{ onBehalfOf: callback }, 'must be a source of JWTs'],
  ])('connect() rejects the invalid evidence options %j', async (options, message) => {
    await expect(open(callback, options)).rejects.toThrow(message);
  });

  test('a deadline error blames slow hardware evidence, and the next call reuses the attestation that was in progress', async () => {
    const slow = Promise.withResolvers<Buffer>();
    const asked = Promise.withResolvers<void>();
    let calls = 0;
    const get = () => {
      calls++;
      asked.resolve();
      return slow.promise;
    };
    const client = await open({ from: 'callback', kind: 'tdx', get });
    const first = use(client);
    await asked.promise;
    await expect(use(client, { deadlineMs: 50 })).rejects.toThrow(/hardware evidence .* raise `deadlineMs`/);
    // Longer than the credential's lifetime, which starts only when the evidence is sent.
    now += 700_000;
    slow.resolve(Buffer.from('quote'));
    expect([await first, await use(client), calls]).toEqual(['0', '0', 1]);
  });

  test('closing the client kills a hanging command', async () => {
    const file = join(fixture.directory, 'pid');
    const client = await open(
      shell('trap "" TERM; echo $$ >"$1.new"; mv "$1.new" "$1"; exec sleep 60', file),
    );
    const abort = new AbortController();
    const call = use(client, { signal: abort.signal });
    await expect.poll(() => existsSync(file), { timeout: 30_000 }).toBe(true);
    abort.abort();
    await expect(call).rejects.toMatchObject({ reason: 'CANCELLED' });
    await client.close();
    const process = `/proc/${readFileSync(file, 'utf8').trim()}`;
    await expect.poll(() => existsSync(process), { timeout: 30_000 }).toBe(false);
  });

  test("client profiles and agent settings resolve an evidence command's relative path, but not its arguments or a bare name", async () => {
    const sources = ['bin/quote', 'quote'].map((name) => ({ ...shell(''), command: [name, 'a/b'] }));
    const commands = (base: string) => [
      { command: [join(base, 'bin/quote'), 'a/b'] },
      { command: ['quote', 'a/b'] },
    ];
    expect(validateClientProfile({ evidence: sources }, 'p.json', '/i').evidence).toMatchObject(
      commands('/i'),
    );
    expect(() => validateClientProfile({ onBehalfOf: sources[0] }, 'p.json', '/i')).toThrow('onBehalfOf');
    const flags = sources.flatMap((source) => ['--evidence', JSON.stringify(source)]);
    const { settings } = await readSettings(flags, AGENT_OPTIONS, [], {});
    expect(settings.list('evidence').map((text) => JSON.parse(text))).toMatchObject(commands(process.cwd()));
  });
});

describe("a policy rule's max_age for attestation evidence", () => {
  let denials: number;
  /** Denies credentials older than `limitMs`, and reports `max_age: 1m`. */
  function requireAge(limitMs = 60_000): void {
    const issuedAt: number[] = [];
    const serve = fixture.broker.answers.get('GenerateRandom')!;
    denials = 0;
    broker.onAttest = () => issuedAt.push(now);
    fixture.broker.answers.set('GenerateRandom', (message, call) => {
      if (now - issuedAt[Number(call.metadata.get('lastmile-credential')[0])]! <= limitMs)
        return serve(message, call);
      denials++;
      throw refusal('POLICY_DENIED', 'no', 'too old', { max_age: '1m' });
    });
  }
  async function afterFirstDenial(): Promise<LastmileClient> {
    requireAge();
    const client = await open();
    await use(client);
    now += 61_000;
    expect([await use(client), denials]).toEqual(['1', 1]);
    return client;
  }

  test('the client learns max_age from one denial, then re-attests in the background or before a call to stay within it', async () => {
    const client = await afterFirstDenial();
    now += 30_000;
    expect(await use(client)).toBe('1');
    await expect.poll(() => use(client), { timeout: 30_000 }).toBe('2');
    now += 120_000;
    expect([await use(client), denials, broker.attempts]).toEqual(['3', 1, 4]);
  });

  test('concurrent calls denied for stale evidence trigger only one new attestation', async () => {
    requireAge();
    const client = await open();
    await use(client);
    now += 61_000;
    expect(await Promise.all([1, 2, 3, 4].map(() => use(client)))).toEqual(['1', '1', '1', '1']);
    expect(broker.attempts).toBe(2);
  });

  test('the client does not re-attest in a loop if even fresh evidence is denied as too old', async () => {
    requireAge(-1);
    const client = await open();
    for (const _ of [1, 2, 3]) await expect(use(client)).rejects.toMatchObject({ reason: 'POLICY_DENIED' });
    expect([denials, broker.attempts]).toEqual([3, 1]);
  });

  test('reports a failed renewal, and recovers when the broker accepts the evidence again', async () => {
    const client = await afterFirstDenial();
    const accept = broker.onAttest;
    broker.onAttest = () => Promise.reject(refusal('EVIDENCE_UNTRUSTED', 'no', 'pcr7 differs'));
    now += 61_000;
    for (const _ of [1, 2])
      await expect(use(client)).rejects.toThrow('too old; renewing the evidence failed: pcr7 differs');
    expect(broker.attempts).toBe(3);
    broker.onAttest = accept;
    now += 1000;
    expect(await use(client)).toBe('2');
  });
});
