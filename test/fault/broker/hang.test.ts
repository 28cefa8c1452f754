import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { type LastmileClient, LastmileError, type Signed } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  entries,
  operator,
  status,
  tokenOf,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import {
  descendants,
  edit,
  findings,
  isRunning,
  isServing,
  KEY,
  Load,
  processOf,
  publicKeyOf,
  until,
  verifyAudit,
  wholeLog,
} from './harness.ts';

/**
 * SoftHSM2 locks its files for each key use. Holding that lock makes calls hang until it is released, like an HSM that
 * has lost its network.
 */
class HeldToken {
  readonly #process: ChildProcess;

  private constructor(process: ChildProcess) {
    this.#process = process;
  }

  static async hold(directory: string, token: string): Promise<HeldToken> {
    const root = join(directory, 'tokens', token, 'objects');
    const files = readdirSync(root, { recursive: true, encoding: 'utf8' })
      .filter((name) => /(generation|\.object)$/.test(name))
      .map((name) => join(root, name));
    if (files.length === 0) throw new Error(`no files of a token in ${root}`);
    const program = `
import fcntl, sys
held = [open(name, "r+") for name in sys.argv[1:]]
for file in held: fcntl.lockf(file, fcntl.LOCK_EX)
print("held", flush=True)
sys.stdin.read()`;
    const child = spawn('python3', ['-c', program, ...files], { stdio: ['pipe', 'pipe', 'inherit'] });
    await once(child.stdout, 'data');
    return new HeldToken(child);
  }

  get isHeld(): boolean {
    return this.#process.exitCode === null && this.#process.signalCode === null;
  }

  async release(): Promise<void> {
    if (!this.isHeld) return;
    const gone = once(this.#process, 'exit');
    this.#process.stdin?.end();
    await gone;
  }
}

const HANG_LIMIT_MS = 8000;
const message = Buffer.from('signed in time or not at all');
/** Only token b has this key, so no second attempt can save its requests. */
const ONLY_ON_B = 'payments/only-on-b';
const request = { key: KEY, algorithm: 'ES256', message };

let instance: RunningInstance;
let client: LastmileClient;
let asOperator: ControlClient;
let held: HeldToken | undefined;

beforeAll(async () => {
  instance = await startInstance({
    prepare: async (directory) => {
      edit(
        join(directory, 'lastmile.yaml'),
        /sessions: 4\n/g,
        `sessions: 4\n    hang_limit: ${HANG_LIMIT_MS}ms\n`,
      );
      appendFileSync(join(directory, 'lastmile.yaml'), 'limits:\n  max_deadline: 2s\n');
      appendFileSync(
        join(directory, 'policy.yaml'),
        `  - { id: only-on-b, workloads: [spiffe://example.org/ns/payments/sa/api], keys: [${ONLY_ON_B}], operations: [sign] }\n`,
      );
    },
  });
  client = await workload(instance, 'payments', { maxAttempts: 1 });
  asOperator = await operator(instance);
});

// Release even after a failure, because the next test needs the token.
afterEach(() => held?.release());
afterAll(async () => {
  client?.close();
  asOperator?.close();
  await instance?.stop();
});

async function outcome(call: Promise<Signed>): Promise<'signed' | LastmileError> {
  try {
    await call;
    return 'signed';
  } catch (error) {
    if (error instanceof LastmileError) return error;
    throw error;
  }
}

/** Returns the errors of the calls that only the hung token can serve. The calls beside them all succeed. */
async function metBy(deadlineMs: number): Promise<LastmileError[]> {
  const stuck = [1, 2].map(() => outcome(client.sign({ ...request, key: ONLY_ON_B }, { deadlineMs })));
  await Promise.all(Array.from({ length: 12 }, () => client.sign(request)));
  return (await Promise.all(stuck)).filter((one) => one !== 'signed');
}

async function signsAgain(serial: string): Promise<void> {
  await until('the token signs again', async () => {
    await client.sign(request);
    const [newest] = await entries(asOperator, { kind: 'key-use', limit: 1 });
    return newest?.attempts?.at(-1)?.token === serial;
  });
}

describe('a token that hangs', () => {
  it('fails calls at their deadline, replaces the worker and recovers', async () => {
    const publicKey = await publicKeyOf(client);
    await asOperator.admin('CreateKey', {
      key: ONLY_ON_B,
      purpose: 'sign',
      algorithms: ['ES256'],
      tokens: ['b'],
    });
    const before = await status(asOperator);
    const worker = await processOf(asOperator, 'token worker b');
    const { serial } = tokenOf(before, 'b');

    // Avoid the token with the log key: a checkpoint could hit the hang first, and then no caller would. `max_deadline`
    // caps the one-minute deadline, and the worker outlives that.
    held = await HeldToken.hold(instance.directory, 'b');
    const patient = await metBy(60_000);
    await held.release();
    await signsAgain(serial);
    expect(isRunning(worker.pid)).toBe(true);
    held = await HeldToken.hold(instance.directory, 'b');
    const late = [...patient, ...(await metBy(1000))];
    expect(held.isHeld).toBe(true);
    expect(late).toHaveLength(4);
    for (const { code, reason, performed } of late) {
      expect({ code, reason, performed }).toEqual({
        code: 'DEADLINE_EXCEEDED',
        reason: 'DEADLINE_EXCEEDED',
        performed: 'unknown',
      });
    }

    // The hang limit kills the worker, and the status gives the reason. Its successor cannot log in while the token
    // hangs.
    const during = await untilStatus(asOperator, (now) => tokenOf(now, 'b').state !== 'ready');
    expect(tokenOf(during, 'b').advice).not.toBe('');
    expect(tokenOf(during, 'a').state).toBe('ready');
    const load = new Load(client, 'beside a hung token');
    await load.more(300);
    await load.stop();
    expect(load.reasons()).toEqual({});
    expect(held.isHeld).toBe(true);
    expect(isRunning(worker.pid)).toBe(false);

    // Every attempt is audited, even a late one.
    const log = await wholeLog(asOperator);
    expect(findings(load.held, publicKey, log)).toEqual([]);
    // Callers with a one-second deadline cancel when it passes, and the broker may see the cancellation first.
    const hung = [...log.values()].filter(
      ({ key, attempts }) =>
        key === ONLY_ON_B &&
        attempts?.some(({ token, outcome: how }) => token === serial && how === 'failed'),
    );
    expect(hung).toHaveLength(late.length);
    for (const entry of hung) {
      expect(entry).toMatchObject({ decision: 'allow', performed: 'unknown' });
      expect(entry.output).toBeUndefined();
      expect(['DEADLINE_EXCEEDED', 'CANCELLED']).toContain(entry.reason);
    }
    expect(hung.map(({ reason }) => reason)).toContain('DEADLINE_EXCEEDED');

    await held.release();
    await untilStatus(asOperator, (now) => isServing(now, 'b'), 40_000);
    await signsAgain(serial);
    expect(JSON.parse(await verifyAudit(instance))).toMatchObject({ isSound: true });
  });

  it('a hung worker exits when the broker is killed', async () => {
    held = await HeldToken.hold(instance.directory, 'a');
    const children = descendants(instance.pid);
    expect(children).toHaveLength(4);
    const calls = Array.from({ length: 12 }, () => outcome(client.sign(request)));
    // Blocked in the module: such a worker cannot see that its pipe has closed.
    await untilStatus(asOperator, (now) => tokenOf(now, 'a').inFlight >= 1);
    expect(await instance.end('SIGKILL')).toBe(null);
    await until('all children of the killed broker are gone', () => !children.some((pid) => isRunning(pid)));
    expect(held.isHeld).toBe(true);
    await Promise.all(calls);
    await held.release();

    instance = await instance.serveAgain();
    const again = await operator(instance);
    await untilStatus(again, (now) => isServing(now, 'a') && isServing(now, 'b'), 40_000);
    again.close();
    expect(JSON.parse(await verifyAudit(instance))).toMatchObject({ isSound: true });
  });
});
