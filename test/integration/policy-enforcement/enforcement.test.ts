import { appendFile, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  entries,
  operator,
  PAYMENTS,
  rawClient,
  refusal,
  status,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { busyTokens } from '../broker/busy-tokens.ts';

/** Tests policy enforcement on a real broker, including each kind of limit across restarts and the loss of limits.db. */

const DAY = 86_400_000;
const soon = new Date(Date.now() + DAY).toISOString().replace(/\.\d+Z$/, 'Z');
const rule = (id: string, key: string, rest: string): string => `
  - id: ${id}
    workloads: ["${PAYMENTS}"]
    keys: [${key}]
    operations: [sign]
    ${rest}
`;
const RULES = [
  rule('twice-a-day', 'rules/daily', 'limits: [{ max: 2, per: 1d, by: key }]'),
  rule('fixed', 'rules/fixed', 'limits: [{ max: 2, per: 1h, by: workload, window: fixed }]'),
  rule(
    'together',
    'rules/together',
    'limits: [{ max: 100, per: 1s, by: key }, { max: 1, per: 1h, by: workload-and-key }]',
  ),
  rule('bytes', 'rules/bytes', 'limits: [{ max: 1000, per: 1h, by: trust-domain, unit: bytes }]'),
  ...['jwt', 'dsse'].map((type) =>
    rule(`bytes-${type}`, 'rules/typed', 'limits: [{ max: 1000, per: 1d, by: rule, unit: bytes }]').replace(
      'operations: [sign]',
      `operations: [sign-${type}]`,
    ),
  ),
  rule('ever', 'rules/ever', 'limits: [{ max: 3, per: life, by: key }]'),
  rule('seconds', 'rules/second', 'limits: [{ max: 1, per: 1s, by: rule }]'),
  rule('short', 'rules/conditional', "when: 'request.bytes <= 10'"),
  rule('probation', 'rules/observed', `when: 'request.bytes <= 10'\n    mode: observe\n    until: ${soon}`),
  rule('open', 'rules/denied', 'algorithms: [ES256]'),
  rule('not-these', 'rules/denied', "effect: deny\n    when: 'request.bytes / (request.bytes - 7) > 2'"),
  `
  - id: mints
    workloads: ["${PAYMENTS}"]
    keys: [rules/jwt]
    operations: [sign-jwt]
    guards: [{ monotonic: request.jwt.seq }, { unique: request.jwt.sub }]
  - id: raw
    workloads: ["${PAYMENTS}"]
    keys: [rules/jwt]
    operations: [sign]
`,
].join('');

let instance: RunningInstance;
let admin: ControlClient;
let client: LastmileClient;

async function clients(): Promise<void> {
  admin = await operator(instance);
  client = await workload(instance, 'payments', { maxAttempts: 1 });
}

beforeAll(async () => {
  instance = await startInstance({
    prepare: (directory) => appendFile(join(directory, 'policy.yaml'), RULES),
  });
  await clients();
  for (const [, key] of RULES.matchAll(/keys: \[(rules\/[a-z]+)\]/g)) {
    await admin
      .admin('CreateKey', { key: key!, purpose: 'sign', algorithms: ['ES256'] })
      .catch((error: Error) => {
        if (!error.message.includes('exists already')) throw error;
      });
  }
});

afterAll(async () => {
  client?.close();
  admin?.close();
  await instance?.stop();
});

async function restart(signal?: NodeJS.Signals, between?: () => Promise<void>): Promise<void> {
  client.close();
  admin.close();
  await instance.end(signal);
  await between?.();
  instance = await instance.serveAgain();
  await clients();
}

const sign = (name: string, bytes = 5) =>
  client.sign({ key: `rules/${name}`, algorithm: 'ES256', message: Buffer.alloc(bytes, 7) });
const mint = (seq: number, sub: string) =>
  client.signJwt({ key: 'rules/jwt', claims: { seq, sub }, lifetimeSeconds: 60 });
const LIMITED = { code: 'RESOURCE_EXHAUSTED', reason: 'RATE_LIMITED', performed: 'no' };
const DENIED = { code: 'PERMISSION_DENIED', reason: 'POLICY_DENIED', performed: 'no' };

describe('limits', () => {
  it.each([
    ['daily', 2],
    ['fixed', 2],
    ['together', 1],
    ['ever', 3],
  ])(
    'the limit on the key rules/%s allows exactly %d requests, and then returns RATE_LIMITED',
    async (name, max) => {
      for (let i = 0; i < max; i++) await sign(name);
      const refused = await refusal(sign(name));
      expect(refused).toMatchObject(LIMITED);
      // A lifetime limit never resets.
      expect('retry_after' in refused.metadata).toBe(name !== 'ever');
    },
  );

  it('a byte limit counts message bytes', async () => {
    await sign('bytes', 900);
    expect(await refusal(sign('bytes', 200))).toMatchObject(LIMITED);
    await sign('bytes', 100);
  });

  it('a byte limit counts JWT claims and DSSE payloads', async () => {
    const mintOf = (bytes: number) =>
      client.signJwt({ key: 'rules/typed', claims: { pad: 'x'.repeat(bytes - 10) }, lifetimeSeconds: 60 });
    const wrap = (bytes: number) =>
      client.signDsse({ key: 'rules/typed', payloadType: 'text/plain', payload: Buffer.alloc(bytes, 7) });
    for (const signed of [mintOf, wrap]) {
      for (let i = 0; i < 4; i++) await signed(200);
      expect(await refusal(signed(201))).toMatchObject(LIMITED);
      await signed(200);
    }
  });

  it('the client retries after the reported delay', async () => {
    const patient = await workload(instance, 'payments', { maxAttempts: 10 });
    try {
      const message = Buffer.from('again');
      const started = performance.now();
      for (let i = 0; i < 3; i++) await patient.sign({ key: 'rules/second', algorithm: 'ES256', message });
      expect(performance.now() - started).toBeGreaterThan(900);
    } finally {
      patient.close();
    }
  });

  it.each([
    ['an ordinary restart', undefined, false],
    ['SIGKILL', 'SIGKILL', false],
    ['the loss of limits.db', undefined, true],
    ['SIGKILL and the loss of limits.db', 'SIGKILL', true],
  ] as const)('limits persist across %s', async (_name, signal, isLost) => {
    await restart(signal, async () => {
      if (!isLost) return;
      for (const end of ['', '-wal', '-shm'])
        await rm(join(instance.directory, 'state', `limits.db${end}`), { force: true });
    });
    for (const name of ['daily', 'fixed', 'together', 'ever'])
      expect(await refusal(sign(name)), name).toMatchObject(LIMITED);
    expect(await refusal(sign('bytes', 100))).toMatchObject(LIMITED);
  });
});

describe('conditions', () => {
  it('an allow rule applies only if its condition is true', async () => {
    await sign('conditional', 10);
    expect(await refusal(sign('conditional', 11))).toMatchObject(DENIED);
  });

  it('a deny rule matches if its condition throws', async () => {
    await sign('denied', 100);
    expect(await refusal(sign('denied', 8))).toMatchObject(DENIED);
    // Division by zero.
    expect(await refusal(sign('denied', 7))).toMatchObject(DENIED);
  });

  it('a dry-run rule (`mode: observe`) allows a request that fails its condition, audits that failure, and warns in `status`', async () => {
    const { log } = await sign('observed', 11);
    const { entry } = await admin.audit('GetEntry', { leafIndex: log.leafIndex });
    expect(JSON.parse(Buffer.from(entry!.entry).toString('utf8'))).toMatchObject({
      rule: 'probation',
      inputs: { observed: [['probation', 'condition is false']] },
    });
    expect((await status(admin)).warnings.join('\n')).toContain('the rule probation only observes');
  });
});

describe('monotonic and unique guards on JWT claims', () => {
  it('rejects non-increasing and duplicate values on every token, even after SIGKILL', async () => {
    await mint(5, 'order-5');
    const reused = async () => {
      // Tokens are used in turn, so the loop reaches each one.
      for (let i = 0; i < 4; i++) {
        expect(await refusal(mint(5, `other-${i}`))).toMatchObject(DENIED);
        expect(await refusal(mint(4, `other-${i}`))).toMatchObject(DENIED);
        expect(await refusal(mint(100 + i, 'order-5'))).toMatchObject(DENIED);
      }
    };
    await reused();
    await restart('SIGKILL');
    await reused();
    await mint(6, 'order-6');
  });

  it('raw signing cannot bypass a guard', async () => {
    expect(await refusal(sign('jwt'))).toMatchObject(DENIED);
  });
});

describe('a queued operation', () => {
  it('is denied if its rule expires while it waits', async () => {
    const file = join(instance.directory, 'policy.yaml');
    const original = await readFile(file, 'utf8');
    await admin.admin('CreateKey', { key: 'rules/window', purpose: 'sign', algorithms: ['ES256'] });
    const closesAt = Date.now() + 6000;
    const until = new Date(closesAt).toISOString();
    await writeFile(file, `${original}${rule('until', 'rules/window', `not-after: "${until}"`)}`);
    await admin.admin('ReloadPolicy', {});
    await sign('window');
    const raw = rawClient(instance, 'payments', 'target');
    const patient = await workload(instance, 'payments', { maxAttempts: 1, deadlineMs: 20_000 });
    const busy = await busyTokens(admin, raw);
    try {
      const message = Buffer.from('late');
      const waiting = refusal(patient.sign({ key: 'rules/window', algorithm: 'ES256', message }));
      await patient.listKeys();
      expect(Date.now()).toBeLessThan(closesAt);
      // There is no event to wait for: the broker's clock must pass the expiry.
      await new Promise((resolve) => setTimeout(resolve, closesAt + 50 - Date.now()));
      await busy.release();
      expect(await waiting).toMatchObject(DENIED);
      const { considered } = await admin.admin('ExplainPolicy', {
        workload: PAYMENTS,
        key: 'rules/window',
        operation: 'sign',
        algorithm: 'ES256',
      });
      expect(considered.find((one) => one.rule === 'until')).toMatchObject({ matched: false });
      const [refused] = await entries(admin, { key: 'rules/window', decision: 'deny', limit: 1 });
      expect(refused).toMatchObject({ reason: 'POLICY_DENIED', performed: 'no' });
    } finally {
      await busy.release();
      patient.close();
      raw.close();
    }
  });
});
