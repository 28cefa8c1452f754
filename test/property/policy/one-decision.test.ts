// @module-tag heavy

import * as fc from 'fast-check';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import type { Approvals } from '../../../broker/approvals/request/approval-requirement.ts';
import { Failure } from '../../../broker/common/errors/failure.ts';
import { MemoryLimits } from '../../../broker/keyuse/enforcement/rate-limits/memory-limits.ts';
import { RefusalLimiter } from '../../../broker/keyuse/enforcement/rate-limits/refusal-limiter.ts';
import { SqliteWriter } from '../../../broker/state/tables/writes.ts';
import { compilePolicy } from '../../../policy/decide/compile.ts';
import type { DecisionInputs, KeyUseQuery } from '../../../policy/decision.ts';
import { loadCases, runCases } from '../../../policy/replay/cases.ts';
import { Simulation } from '../../../policy/replay/replay.ts';
import { file, GROUPS, PEOPLE } from '../../fakes/approvals/quorum-policy.ts';
import { API, callerOf, callFor, KeyUseFixture, OTHER } from '../../fakes/key-use/key-use-fixture.ts';

/**
 * `policy explain` must predict the broker's decision on a request. `policy simulate` and `policy test` must reach the
 * same decision from the same history.
 */

const FROZEN = 'spiffe://example.org/ns/frozen/sa/one';
/** The test keys and their algorithms, in creation order. */
const KEYS = {
  'app/plain': ['ES256'],
  'app/raw': ['ES256'],
  'app/several': ['RS256', 'PS256'],
  'app/mac': ['HS256'],
  'app/frozen': ['ES256'],
  'app/old': ['ES256'],
} as const;
const OPERATIONS = ['sign', 'sign-jwt', 'mac', 'verify'] as const;

const NAMELESS: ReadonlySet<string> = new Set(['sign-jwt', 'mac']);

const effectOf = fc.constantFrom('allow', 'allow', 'allow', 'allow', 'allow', 'allow', 'deny');
const costOf = fc.constantFrom(
  {},
  {},
  { limits: [{ max: 2, per: '1h', by: 'workload' }] },
  { limits: [{ max: 1, per: '1h', by: 'key' }] },
  { limits: [{ max: 60, per: '1h', unit: 'bytes', by: 'rule' }] },
  { quorum: { approvals: 2, of: 'treasury', within: '15m' } },
  { when: 'request.bytes < 40' },
);
const rule = fc
  .record({
    effect: effectOf,
    workloads: fc.constantFrom([API], ['spiffe://example.org/**']),
    keys: fc.constantFrom(
      ['app/**'],
      ['app/**'],
      ['app/plain', 'app/raw'],
      ['app/*', 'none'],
      ['app/several', 'app/mac'],
    ),
    operations: fc.subarray([...OPERATIONS], { minLength: 1 }),
    algorithms: fc.constantFrom(undefined, undefined, ['ES256'], ['RS256', 'HS256']),
    cost: costOf,
    isGuarded: fc.boolean(),
  })
  .map(({ cost, isGuarded, ...one }) => {
    if (one.effect === 'deny') return { ...one, ...('when' in cost ? cost : {}) };
    // A quorum needs content that approvers can inspect.
    if ('quorum' in cost) return { ...one, ...cost, operations: ['sign', 'sign-jwt'] };
    // Verifications are not audited, so a simulation cannot recount a limit that they share.
    if ('limits' in cost && one.operations.length > 1) {
      return { ...one, ...cost, operations: one.operations.filter((operation) => operation !== 'verify') };
    }
    // Guards need typed content.
    return isGuarded
      ? { ...one, operations: ['sign-jwt'], guards: [{ monotonic: 'request.jwt.seq' }] }
      : { ...one, ...cost };
  });

interface Request {
  readonly workload: string;
  readonly key: string;
  readonly operation: (typeof OPERATIONS)[number];
  readonly algorithm: string;
  readonly bytes: number;
  readonly seq: number;
}
const content = { bytes: fc.constantFrom(10, 50), seq: fc.integer({ min: 0, max: 3 }) };
/** Mostly valid requests, so that many succeed, mixed with arbitrary ones. */
const request: fc.Arbitrary<Request> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc
      .record({
        ...content,
        use: fc.constantFrom(
          ['app/plain', 'sign', 'ES256'] as const,
          ['app/plain', 'sign-jwt', 'ES256'] as const,
          ['app/plain', 'verify', 'ES256'] as const,
          ['app/raw', 'sign', 'ES256'] as const,
          ['app/raw', 'sign-jwt', ''] as const,
          ['app/mac', 'mac', ''] as const,
        ),
      })
      .map(({ use: [key, operation, algorithm], ...one }) => ({
        ...one,
        workload: API,
        key,
        operation,
        algorithm,
      })),
  },
  {
    weight: 1,
    arbitrary: fc
      .record({
        ...content,
        workload: fc.constantFrom(API, OTHER, FROZEN),
        key: fc.constantFrom(...Object.keys(KEYS), 'none', 'app/none'),
        operation: fc.constantFrom(...OPERATIONS),
        algorithm: fc.constantFrom('ES256', '', 'RS256', 'HS256', 'ES384'),
      })
      // Raw signatures must name their algorithm. Other operations may default to the key's only one.
      .map((one) =>
        one.algorithm === '' && !NAMELESS.has(one.operation) ? { ...one, algorithm: 'ES256' } : one,
      ),
  },
);

let fixture: KeyUseFixture;
let entries: unknown[] = [];
/** Successive policies share their keys, so each starts without the typed signatures of the earlier ones. */
const typedKeys = new Set<string>();

beforeAll(async () => {
  fixture = new KeyUseFixture(['one'], (store) => {
    // Successive policies share one limit store, so each uses distinct rule IDs.
    const limits = new MemoryLimits({ state: new SqliteWriter(store), startedMs: 0 });
    return {
      limits,
      refusals: new RefusalLimiter(),
      now: () => Date.now(),
    };
  });
  for (const [key, algorithms] of Object.entries(KEYS)) {
    await fixture.administration.create({
      key,
      purpose: '',
      algorithms,
      tokens: [],
      modulusBits: 0,
      verify: '',
      rawSigning: key === 'app/raw',
    });
  }
  vi.spyOn(fixture.typedKeys, 'mark').mockImplementation((key) => void typedKeys.add(key));
  vi.spyOn(fixture.typedKeys, 'has').mockImplementation((key) => typedKeys.has(key));
  const old = fixture.catalog.find('app/old', 1)!;
  const objects = old.objects.map((object) => ({ ...object, ckaId: 'ab'.repeat(16) }));
  await fixture.catalog.add({ ...old, objects, version: 2, id: 'app/old#2', state: 'suspended' });
  const frozen = { reason: 'drill', by: 'a test', since: new Date().toISOString() };
  fixture.freezes.put({ kind: 'key', subject: 'app/frozen', ...frozen });
  fixture.freezes.put({ kind: 'workload', subject: FROZEN, ...frozen });
  const { log } = fixture;
  const [append, appendRefusal] = [log.append.bind(log), log.appendRefusal.bind(log)];
  const note = (draft: object): void => {
    entries.push(
      JSON.parse(JSON.stringify({ ...draft, leaf: entries.length, time: new Date().toISOString() })),
    );
  };
  log.append = (draft) => {
    note(draft);
    return append(draft);
  };
  log.appendRefusal = (draft) => {
    note(draft);
    return appendRefusal(draft);
  };
});
afterAll(() => fixture.close());

/** A fake approval store that approves either every request or none. */
function people(isApproved: boolean): Approvals {
  const use = { id: 'a-1', use: 1, votes: [1, 2], isEmergency: false, record: { id: 'a-1', votes: [1, 2] } };
  const nothing = (): undefined => undefined;
  const required = (): Failure => new Failure('APPROVAL_REQUIRED', 'not yet');
  return {
    take: async () => {
      if (!isApproved) throw required();
      return { ...use, rejectionReason: nothing, release: async () => undefined, keep: nothing };
    },
    revalidateUse: () => Promise.reject(required()),
    isApproved: async () => isApproved,
    approved: () => Promise.reject(required()),
  };
}

function questionOf({ workload, key, operation, algorithm, bytes, seq }: Request): KeyUseQuery & {
  readonly decisionInputs: DecisionInputs;
} {
  const isTyped = operation === 'sign-jwt';
  return {
    spiffeId: workload,
    operation,
    key,
    algorithm,
    decisionInputs: {
      now: Date.now(),
      clockDoubtMs: 0,
      bytes,
      content: isTyped ? 'typed' : 'message',
      version: versionOf(key),
      ...(isTyped ? { typed: { type: 'jwt', facts: { seq: BigInt(seq) } } } : {}),
      evidence: ['x509-svid'],
      peerAddress: '192.0.2.1',
    },
  };
}

/** Sends the request. Returns the refusal reason, or undefined on success. */
async function broker({
  workload,
  key,
  operation,
  algorithm,
  bytes,
  seq,
}: Request): Promise<string | undefined> {
  const [caller, call] = [callerOf(workload), callFor()];
  // Each message is unique, because a guard allows identical content again.
  const message = Buffer.alloc(bytes, `${entries.length} ${seq} `);
  const content = { kind: 'message', bytes: message } as const;
  const asked = { key, version: versionOf(key), algorithm };
  const { keyUse } = fixture;
  const run = (): Promise<unknown> => {
    switch (operation) {
      case 'sign':
        return keyUse.signing.sign(caller, call, { ...asked, content, der: false });
      case 'verify':
        return keyUse.verification.verify(caller, call, {
          ...asked,
          content,
          signature: Buffer.alloc(64, 1),
          der: false,
        });
      case 'mac':
        return keyUse.macs.compute(caller, call, { ...asked, message });
      case 'sign-jwt':
        return keyUse.typedSigning.sign(caller, call, {
          ...asked,
          operation,
          type: 'jwt',
          bytes,
          facts: { seq: BigInt(seq) },
          build: async () => ({ content, finish: (signature) => signature }),
        });
      default:
        return operation satisfies never;
    }
  };
  try {
    await run();
    return undefined;
  } catch (error) {
    if (error instanceof Failure) return error.reason;
    throw error;
  }
}

/** Version 2 of app/old is suspended, so a request that pins it is refused. */
const versionOf = (key: string): number => (key === 'app/old' ? 2 : 0);

const EXPECTED: Readonly<Record<string, string>> = {
  done: 'allow',
  POLICY_DENIED: 'deny',
  RATE_LIMITED: 'deny',
  APPROVAL_REQUIRED: 'pending',
};

test("`policy explain`, `policy simulate` and `policy test` reach the broker's decision on every request", async () => {
  let run = 0;
  await fc.assert(
    fc.property(
      fc.array(rule, { minLength: 1, maxLength: 4 }),
      fc.array(request, { minLength: 1, maxLength: 10 }),
      fc.boolean(),
      async (rules, requests, isApproved) => {
        const named = rules.map((one, i) => ({ id: `r${run}-${i}`, ...one }));
        run++;
        // As a stored policy, because the broker must also evaluate rules that the loader would now refuse.
        typedKeys.clear();
        fixture.policy = compilePolicy(file({ approvers: PEOPLE, groups: GROUPS, rules: named }), {
          hash: `sha256:${run}`,
          isInForce: true,
        });
        fixture.people = people(isApproved);
        entries = [];
        const steps: object[] = [];
        let uncounted = 0;
        for (const asked of requests) {
          const before = entries.length;
          const question = questionOf(asked);
          const { refusals, rule: foreseen } = await fixture.keyUse.dryRun.evaluate(question);
          expect(entries.length, 'who asks leaves nothing behind').toBe(before);
          const reason = await broker(asked);
          expect([asked, refusals[0]?.reason]).toEqual([asked, reason]);
          // Verifications are not in the log.
          const [entry] = entries.slice(before) as { readonly rule?: string; readonly algorithm?: string }[];
          if (reason === undefined && entry !== undefined) expect(foreseen).toBe(entry.rule);
          const { workload, key, operation, seq, bytes } = asked;
          if (operation === 'verify' && reason === 'RATE_LIMITED') uncounted++;
          const expected = EXPECTED[reason ?? 'done'];
          const isThere = Object.hasOwn(KEYS, key);
          if (expected === undefined || !isThere) continue;
          // The broker defaults to a key's only algorithm just for callers who may see the key. The audit entry records
          // the algorithm it evaluated.
          const algorithm = asked.algorithm === '' ? (entry?.algorithm ?? '') : asked.algorithm;
          if (asked.algorithm === '') {
            const algorithms: readonly string[] = KEYS[key as keyof typeof KEYS];
            const filled = algorithms.length === 1 ? algorithms : [''];
            expect(reason === undefined ? filled : ['', ...filled]).toContain(algorithm);
          }
          steps.push({
            ...{ workload, key, operation, bytes, approved: isApproved, rawSigning: key === 'app/raw' },
            ...(algorithm === '' ? {} : { algorithm }),
            ...(operation === 'sign-jwt' ? { request: { jwt: { seq } } } : {}),
            expect: expected,
          });
        }
        const simulation = new Simulation(fixture.policy);
        for (const entry of entries) simulation.add(entry);
        expect(simulation.report()).toMatchObject({ flips: [], cannotReplay: uncounted, byAnotherRule: 0 });
        if (steps.length === 0) return;
        const cases = loadCases(
          Buffer.from(JSON.stringify({ version: 1, cases: [{ name: 'the same', requests: steps }] })),
        );
        if (!cases.ok) throw new Error(JSON.stringify(cases.issues));
        expect(runCases(cases.cases, fixture.policy).failures.map(({ issue }) => issue.message)).toEqual([]);
      },
    ),
    { numRuns: 120 },
  );
});
