// @module-tag slow

import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { appendFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { decodeJwt } from 'jose';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { MAIN, type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { type Entry, entries, operator, PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { approve, type InstancePerson, lastmile, makePerson } from '../../fakes/instance/instance-people.ts';
import { processOf, until, verifyAudit } from './harness.ts';

/**
 * Kills a process during a request that has a single-use approval and a monotonic guard. Crashes at each broker step
 * are tested beside `broker/keyuse/idempotency`.
 */
const KEY = 'settlement/jwt';
let instance: RunningInstance;
let asOperator: ControlClient;
let people: readonly InstancePerson[];
let seq = 0;

beforeAll(async () => {
  instance = await startInstance({
    fixedPorts: true,
    prepare: async (directory) => {
      people = [await makePerson(directory, 'alice'), await makePerson(directory, 'bob')];
      await appendFile(
        join(directory, 'policy.yaml'),
        `
  - id: settles
    workloads: ["${PAYMENTS}"]
    keys: ["${KEY}"]
    operations: [sign-jwt]
    guards: [{ monotonic: request.jwt.seq }]
    quorum: { approvals: 2, of: treasury, within: 15m, uses: 1 }
approvers:
${people.map(({ block }) => block).join('')}
groups: { treasury: [alice, bob] }
`,
      );
    },
  });
  asOperator = await operator(instance);
  await asOperator.admin('CreateKey', { key: KEY, purpose: 'sign', algorithms: ['ES256'] });
});
afterAll(async () => {
  asOperator?.close();
  await instance?.stop();
});

interface Asked {
  readonly seq: number;
  readonly requestId: string;
  readonly args: readonly string[];
}

/** A request that has two approvals and has not been retried yet. */
async function approvedRequest(): Promise<Asked & { readonly approval: string }> {
  seq++;
  const claims = join(instance.directory, `claims-${seq}.json`);
  await writeFile(claims, JSON.stringify({ seq }));
  const requestId = randomUUID();
  const args = ['sign-jwt', KEY, claims, '--lifetime', '15m', '--as', 'payments', '--request-id', requestId];
  const first = await lastmile(instance, [...args, '--json']);
  const { error } = JSON.parse(first.err) as { error: { reason: string; approval: string } };
  expect(error.reason).toBe('APPROVAL_REQUIRED');
  for (const person of people)
    expect(await approve(instance, person, error.approval)).toMatchObject({ code: 0 });
  return { seq, requestId, args, approval: error.approval };
}

/** The command in a process of its own, which may be killed. */
interface Client {
  readonly process: ChildProcess;
  /** Its exit code. */
  readonly ended: Promise<number | null>;
}

function start({ args }: Asked): Client {
  const child = spawn(
    process.execPath,
    [MAIN, ...args, '--timeout', '60', '--instance', instance.directory],
    {
      stdio: ['ignore', 'ignore', 'inherit'],
    },
  );
  return { process: child, ended: once(child, 'close').then(([code]) => code as number | null) };
}

async function workers(): Promise<number[]> {
  return Promise.all(
    ['a', 'b'].map(async (name) => (await processOf(asOperator, `token worker ${name}`)).pid),
  );
}

async function usesOf(requestId: string): Promise<readonly Entry[]> {
  const request = Buffer.from(requestId).toString('base64url');
  const all = await entries(asOperator, { kind: 'key-use', key: KEY });
  return all.filter((entry) => entry.request === request && entry.operation === 'sign-jwt').reverse();
}

/** Checks that retries return the same JWT, and that the audit log shows one use and every attempt. */
async function expectOneUse(asked: Asked & { readonly approval: string }): Promise<void> {
  const again = await lastmile(instance, asked.args);
  expect([again.err, again.code]).toEqual(['', 0]);
  const once = decodeJwt(again.out.trim());
  expect(once).toMatchObject({ seq: asked.seq });
  const { out } = await lastmile(instance, asked.args);
  expect(decodeJwt(out.trim()).jti).toBe(once.jti);

  const uses = await usesOf(asked.requestId);
  // An attempt that was not performed released its use. It is audited but does not count.
  const [first, ...others] = uses.filter(
    ({ performed, repeats }) => performed !== 'no' || repeats !== undefined,
  );
  expect(first!.inputs).toHaveProperty('approval.use', 1);
  expect(first).not.toHaveProperty('repeats');
  expect(others.length).toBeGreaterThan(0);
  for (const other of others) expect(other.repeats).toBe(first!.leaf);
  // Every attempt signed the same bytes.
  const inputs = new Set(uses.flatMap(({ input }) => (input?.sha256 === undefined ? [] : [input.sha256])));
  expect(inputs.size).toBe(1);

  expect(await stateOf(asked.approval)).toMatchObject({ state: 'used', used: 1 });
  // The sequence number and the approval are spent, so a new request id is refused.
  const other = [...asked.args.slice(0, -1), randomUUID()];
  expect((await lastmile(instance, other)).err).toMatch(/APPROVAL_REQUIRED|POLICY_DENIED/);
  expect(JSON.parse(await verifyAudit(instance))).toMatchObject({ isSound: true });
}

async function stateOf(approval: string): Promise<{ readonly state: string; readonly used: number }> {
  const shown = await lastmile(instance, ['approvals', 'show', approval, '--as', 'alice', '--json']);
  return JSON.parse(shown.out) as { state: string; used: number };
}

/** Runs the request until it has reserved its approval use and is blocked at a stopped worker. */
async function stuckAtTheToken(
  asked: Asked & { readonly approval: string },
): Promise<{ client: Client; goOn: () => void }> {
  const stopped = await workers();
  for (const pid of stopped) process.kill(pid, 'SIGSTOP');
  const client = start(asked);
  await until('the use is taken', async () => (await stateOf(asked.approval)).used === 1, 60_000);
  return {
    client,
    goOn: () => {
      for (const pid of stopped) process.kill(pid, 'SIGCONT');
    },
  };
}

describe('idempotent retries after SIGKILL', () => {
  it('a retry returns the same JWT and uses the approval only once if the client is killed before the response', async () => {
    const asked = await approvedRequest();
    const { client, goOn } = await stuckAtTheToken(asked);
    client.process.kill('SIGKILL');
    await client.ended;
    goOn();
    await expectOneUse(asked);
  });

  it('a retry returns the same JWT and uses the approval only once if the gateway is killed during signing', async () => {
    const asked = await approvedRequest();
    const { client, goOn } = await stuckAtTheToken(asked);
    process.kill((await processOf(asOperator, 'gateway-1')).pid, 'SIGKILL');
    goOn();
    // The client either retries through the next gateway, or fails and prints the request id.
    await client.ended;
    await expectOneUse(asked);
  });

  it('a retry returns the same JWT and uses the approval only once if the broker is killed during signing', async () => {
    const asked = await approvedRequest();
    const { client, goOn } = await stuckAtTheToken(asked);
    asOperator.close();
    const ended = instance.end('SIGKILL');
    // A worker that is stopped does not see that its broker is gone.
    goOn();
    await ended;
    instance = await instance.serveAgain();
    asOperator = await operator(instance);
    await client.ended;
    await expectOneUse(asked);
  });

  it('a retry returns the same JWT and uses the approval only once if the broker is killed after the response', async () => {
    const asked = await approvedRequest();
    expect(await lastmile(instance, asked.args)).toMatchObject({ code: 0 });
    asOperator.close();
    await instance.end('SIGKILL');
    instance = await instance.serveAgain();
    asOperator = await operator(instance);
    await expectOneUse(asked);
  });
});
