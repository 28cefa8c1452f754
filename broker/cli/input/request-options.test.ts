import { writeFileSync } from 'node:fs';
import { Writable } from 'node:stream';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';
import { type Answer, refusal } from '../../../test/fakes/network/fake-broker.ts';
import { rejectionOf } from '../../../test/fakes/runner/rejection.ts';
import type { CallOptions } from '../../client/client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { callWithApproval } from './request-options.ts';

const LOG = { origin: 'example.org/log', leafIndex: 7 };
type Message = Awaited<ReturnType<Answer>>;
const ID = '1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1';

/** Each workload command that may need approval, with the broker's response. */
const VERBS: readonly (readonly [string, readonly string[], Message])[] = [
  ['Sign', ['sign', 'a/key', 'input', '--algorithm', 'ES256'], { signature: Buffer.from('s') }],
  ['SignJwt', ['sign-jwt', 'a/key', 'input', '--lifetime', '1m'], { jwt: 'a.b.c' }],
  ['SignDsse', ['sign-dsse', 'a/key', 'input'], { envelope: Buffer.from('{}') }],
  [
    'SignCertificate',
    ['sign-certificate', 'a/key', '--profile', 'p', '--self'],
    { certificate: Buffer.from('c') },
  ],
  ['Encrypt', ['encrypt', 'a/key', 'input'], { ciphertext: Buffer.from('c') }],
  ['Decrypt', ['decrypt', 'a/key', 'bytes'], { plaintext: Buffer.from('p') }],
  ['Mac', ['mac', 'a/key', 'input'], { mac: Buffer.from('m') }],
];

let shell: CommandLine;
let ids: string[];
let seen: { readonly wait: unknown; readonly emergency: unknown }[];

beforeAll(async () => {
  shell = await CommandLine.start();
  writeFileSync(shell.path('input'), '{"aud": "x"}');
  writeFileSync(shell.path('bytes'), Buffer.alloc(32));
});
afterAll(() => shell.stop());
beforeEach(() => {
  shell.broker.answers.clear();
  seen = [];
  ids = [];
});

function answer(method: string, ...answers: readonly (() => Message)[]): void {
  const next: Answer = (request) => {
    ids.push(Buffer.from(request['requestId'] as Uint8Array).toString('utf8'));
    seen.push({ wait: request['waitForApproval'], emergency: request['emergency'] });
    return (answers[seen.length - 1] ?? answers.at(-1)!)();
  };
  shell.broker.answers.set(method, next);
}

const refuse = (message: string, more: Record<string, string>) => (): never => {
  throw refusal('APPROVAL_REQUIRED', 'no', message, more);
};
const needed = refuse('0 of 2 approvals are there', { approval: ID });
const stillOpen = refuse('not yet approved', { approval: ID, state: 'open' });
const run = (verb: readonly string[], ...more: readonly string[]) =>
  shell.run([...verb, '--as', 'payments', '--timeout', '3', ...more]);

describe.each(VERBS)(
  'a CLI command when the broker answers its %s call with APPROVAL_REQUIRED',
  (method, verb, result) => {
    const done = () => ({ ...result, version: 1, log: LOG });

    it("by default, a command that needs approval exits 1 without waiting and prints the approval request's ID", async () => {
      answer(method, needed);
      const { code, err } = await run(verb);
      expect(code).toBe(1);
      expect(err).toContain('APPROVAL_REQUIRED: 0 of 2 approvals are there');
      expect(err).toContain(`lastmile approvals show ${ID}`);
      expect(seen).toEqual([{ wait: false, emergency: false }]);
    });

    it("with --wait-for-approval, keeps waiting beyond the broker's long-poll timeout", async () => {
      answer(method, needed, stillOpen, stillOpen, done);
      const { code, err } = await run(verb, '--wait-for-approval', '1m', '--emergency');
      expect([err, code]).toEqual([`waiting for the approval ${ID}\n`, 0]);
      const waiting = { wait: true, emergency: true };
      // Every retry uses the same request ID.
      expect(new Set(ids).size).toBe(1);
      expect(seen).toEqual([{ wait: false, emergency: true }, waiting, waiting, waiting]);
    });

    it('does not retry a rejected request', async () => {
      answer(method, needed, refuse('the approval is rejected: never heard of it', { approval: ID }));
      const { code, err } = await run(verb, '--wait-for-approval', '1m');
      expect(code).toBe(1);
      expect(err).toContain('rejected: never heard of it');
      expect(seen).toHaveLength(2);
    });
  },
);

describe('request IDs', () => {
  const uuid = '7d444840-9dc0-11d1-b245-5ffdce74fad2';

  it.each(VERBS)('%s sends the given request ID and explains how to retry', async (method, verb) => {
    answer(method, () => {
      throw refusal('KEY_UNUSABLE', 'unknown', 'catalog and token disagree');
    });
    const { code, err } = await run(verb, '--request-id', uuid);
    expect(code).toBe(1);
    expect(ids).toEqual([uuid]);
    expect(err).toContain('the key may or may not have been used');
    expect(err).toContain(`--request-id ${uuid}`);
  });

  it('advises checking the input, not a retry, if a token rejects a ciphertext', async () => {
    const [method, verb] = VERBS.find(([name]) => name === 'Decrypt')!;
    answer(method, () => {
      throw refusal('CIPHERTEXT_REJECTED', 'unknown', 'ciphertext rejected');
    });
    const { err } = await run(verb);
    expect(err).toContain('encryption context');
    expect(err).not.toContain('--request-id');
  });

  it('generates a fresh request ID and includes it in the error', async () => {
    answer('Sign', () => {
      throw refusal('KEY_UNUSABLE', 'unknown', 'catalog and token disagree');
    });
    const { err } = await run(VERBS[0]![1], '--json');
    expect(JSON.parse(err)).toMatchObject({ error: { requestId: ids[0], performed: 'unknown' } });
    expect(ids[0]!.length).toBeGreaterThanOrEqual(16);
    await run(VERBS[0]![1]);
    expect(ids[1]).not.toBe(ids[0]);
  });

  it('does not suggest --request-id if the request was not performed', async () => {
    answer('Sign', refuse('0 of 2', {}));
    expect((await run(VERBS[0]![1])).err).not.toContain('--request-id');
  });

  it('sends the request ID for MAC verification, and ignores it for random bytes', async () => {
    answer('GenerateRandom', () => ({ random: Buffer.from('r'), log: LOG }));
    answer('VerifyMac', () => ({ valid: true, version: 1, log: LOG }));
    await run(['random', '4', '--encoding', 'hex'], '--request-id', uuid);
    await run(['mac', 'a/key', 'input', '--verify', 'bytes'], '--request-id', uuid);
    expect(ids).toEqual(['', uuid]);
  });

  it('rejects a request ID outside 16 to 64 bytes', async () => {
    for (const id of ['fifteen bytes..', 'x'.repeat(65)]) {
      const { code, err } = await run(VERBS[0]![1], '--request-id', id);
      expect([code, err]).toEqual([2, expect.stringContaining('16 to 64 bytes')]);
    }
    expect(ids).toEqual([]);
  });
});

it('includes the approval ID in a JSON error', async () => {
  answer('Sign', needed);
  const { err } = await run(VERBS[0]![1], '--json');
  expect(JSON.parse(err)).toMatchObject({ error: { reason: 'APPROVAL_REQUIRED', approval: ID } });
});

it("--wait-for-approval fails immediately if the broker's denial has no approval ID to wait for", async () => {
  answer('Sign', refuse('only a rule for emergencies lets them', {}));
  const { code, err } = await run(VERBS[0]![1], '--wait-for-approval', '1m');
  expect([code, seen.length]).toEqual([1, 1]);
  expect(err).not.toContain('waiting');
});

describe('--wait-for-approval timeouts', () => {
  beforeEach(() => void vi.useFakeTimers());
  afterEach(() => void vi.useRealTimers());
  /** Uses fake timers. */
  const delay = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

  const stderr = { stderr: new Writable({ write: (_chunk, _encoding, done) => done() }) };
  const reasoned = (reason: 'APPROVAL_REQUIRED' | 'DEADLINE_EXCEEDED', metadata: Record<string, string>) =>
    new LastmileError(reason, reason, {
      code: reason === 'APPROVAL_REQUIRED' ? 'FAILED_PRECONDITION' : 'DEADLINE_EXCEEDED',
      performed: reason === 'APPROVAL_REQUIRED' ? 'no' : 'unknown',
      metadata,
    });

  it.each([1, 2, 3.5, 60, 65])(
    'fails with APPROVAL_REQUIRED, not a deadline error, after %d seconds',
    async (seconds) => {
      const deadlines: number[] = [];
      // Like a real broker: cap the deadline at 30 seconds, wait until a tenth of it remains, and add response latency.
      const broker = async ({ waitForApproval, deadlineMs = 10_000 }: CallOptions): Promise<never> => {
        if (waitForApproval !== true) throw reasoned('APPROVAL_REQUIRED', { approval: ID });
        deadlines.push(deadlineMs);
        const timeMs = Math.min(deadlineMs, 30_000);
        await delay(timeMs - Math.min(2000, Math.max(250, timeMs / 10), timeMs / 2) + 200);
        if (deadlineMs < 450) throw reasoned('DEADLINE_EXCEEDED', {});
        throw reasoned('APPROVAL_REQUIRED', { approval: ID, state: 'open' });
      };
      const started = performance.now();
      const outcome = rejectionOf(
        callWithApproval(stderr, { waitForApproval: seconds }, broker),
        LastmileError,
      );
      await vi.advanceTimersByTimeAsync(seconds * 1000 + 5000);
      expect((await outcome).reason).toBe('APPROVAL_REQUIRED');
      expect(Math.min(...deadlines)).toBeGreaterThanOrEqual(1000);
      expect(deadlines.length).toBeLessThan(6);
      expect(performance.now() - started).toBeGreaterThanOrEqual(seconds * 1000 - 500);
    },
  );
});

it('`mac --verify` rejects --emergency because approval options do not apply to verification', async () => {
  const { code, err } = await run(['mac', 'a/key', 'input', '--verify', 'input', '--emergency']);
  expect([code, err]).toEqual([2, expect.stringContaining('approval options do not apply to verification')]);
});
