import { copyFile, mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  entries,
  operator,
  PAYMENTS,
  refusal,
  status,
  tokenOf,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';

/**
 * Starts a broker with an old state database and its current audit log. Later restrictions stay active, and `status`
 * reports the recovery.
 */

const message = Buffer.from('an order');
let instance: RunningInstance;
let copy: string;

async function saveState(): Promise<void> {
  await instance.end();
  await mkdir(copy, { recursive: true });
  await copyFile(join(instance.directory, 'state', 'state.db'), join(copy, 'state.db'));
  instance = await instance.serveAgain();
}

async function putBackState(): Promise<void> {
  await instance.end();
  for (const suffix of ['', '-wal', '-shm'])
    await rm(join(instance.directory, 'state', `state.db${suffix}`), { force: true });
  await copyFile(join(copy, 'state.db'), join(instance.directory, 'state', 'state.db'));
  instance = await instance.serveAgain();
}

beforeAll(async () => {
  instance = await startInstance();
  copy = join(instance.directory, '..', 'yesterday');
});
afterAll(async () => {
  await instance?.stop();
});

describe('restoring an older state database', () => {
  it('keeps later freezes, drains and PIN rejections', async () => {
    await saveState();
    const admin = await operator(instance);
    await admin.admin('Freeze', { kind: 'workload', subject: PAYMENTS, reason: 'stolen' });
    await admin.admin('DrainToken', { token: 'b', reason: 'it goes' });
    const names = (await status(admin)).tokens.map(({ name }) => name);
    expect(names).toEqual(['a', 'b']);
    admin.close();
    // A wrong PIN is rejected once, and the rejection is audited.
    await instance.end();
    const pinFile = join(instance.directory, 'secrets', 'token-a.pin');
    const pin = await readFile(pinFile, 'utf8');
    await writeFile(pinFile, '99999999');
    instance = await instance.serveAgain();
    let again = await operator(instance);
    await untilStatus(again, (seen) => tokenOf(seen, 'a').state === 'blocked');
    again.close();

    await putBackState();
    again = await operator(instance);
    const seen = await status(again);
    expect(tokenOf(seen, 'a')).toMatchObject({
      state: 'blocked',
      advice: expect.stringContaining('rejected'),
    });
    expect(tokenOf(seen, 'b').state).toBe('draining');
    const { summary } = seen.alarms.find(({ id }) => id === 'state-behind-log');
    expect(summary).toContain('a freeze, a token out of service, a login that must not be retried');
    expect(instance.output()).toContain('the state was older than the log');
    const { freezes } = await again.admin('ListFreezes', {});
    expect(freezes).toMatchObject([{ kind: 'workload', subject: PAYMENTS, reason: 'stolen' }]);
    // The wrong PIN was tried only once in total.
    const refused = await entries(again, { kind: 'token', operation: 'login-rejected' });
    expect(refused).toHaveLength(1);
    const [replayed] = await entries(again, { kind: 'log', operation: 'state.replay' });
    expect(replayed?.detail).toMatchObject({
      freeze: { count: 1 },
      drain: { count: 1 },
      login: { count: 1 },
    });

    const client = await workload(instance, 'payments');
    const denied = await refusal(client.sign({ key: 'payments/jwt', algorithm: 'ES256', message }));
    expect(denied.reason).toBe('CREDENTIAL_FROZEN');
    client.close();

    // Lifted restrictions stay lifted, and a normal start has nothing to recover.
    await writeFile(pinFile, pin);
    await again.admin('UnblockToken', { token: 'a', reason: 'put right' });
    await again.admin('Unfreeze', { kind: 'workload', subject: PAYMENTS, reason: 'found' });
    await again.admin('UndrainToken', { token: 'b', reason: 'it stays' });
    await untilStatus(again, ({ tokens }) => tokens.every(({ state }) => state === 'ready'));
    again.close();
    await instance.end('SIGKILL');
    instance = await instance.serveAgain();
    again = await operator(instance);
    await untilStatus(again, ({ tokens }) => tokens.every(({ state }) => state === 'ready'));
    expect(await entries(again, { kind: 'log', operation: 'state.replay' })).toHaveLength(1);
    // Only an orderly restart shows that an operator has reviewed the recovery, so the warning outlasts a crash.
    expect((await status(again)).alarms).toContainEqual(
      expect.objectContaining({ summary: `in an earlier run of the broker: ${summary}` }),
    );
    again.close();
    await instance.end('SIGTERM');
    instance = await instance.serveAgain();
    again = await operator(instance);
    await untilStatus(again, ({ tokens }) => tokens.every(({ state }) => state === 'ready'));
    expect((await status(again)).warnings.join()).not.toContain('older than the log');
    again.close();
    const free = await workload(instance, 'payments');
    await free.sign({ key: 'payments/jwt', algorithm: 'ES256', message });
    free.close();
  });

  it('does not roll back the encryption counter', async () => {
    await saveState();
    let client = await workload(instance, 'payments');
    for (let i = 0; i < 5; i++) await client.encrypt({ key: 'payments/data', plaintext: message });
    client.close();
    let admin = await operator(instance);
    const reserved = async (): Promise<number> =>
      (await admin.admin('GetKey', { key: 'payments/data' })).versions[0]!.encryptionsReserved;
    const before = await reserved();
    admin.close();
    await putBackState();
    admin = await operator(instance);
    expect(await reserved()).toBeGreaterThanOrEqual(5);
    admin.close();
    client = await workload(instance, 'payments');
    await client.encrypt({ key: 'payments/data', plaintext: message });
    client.close();
    admin = await operator(instance);
    expect(await reserved()).toBeGreaterThanOrEqual(before);
    admin.close();
  });
});
