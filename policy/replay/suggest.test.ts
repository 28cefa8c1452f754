// @module-tag heavy

import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { compilePolicy } from '../decide/compile.ts';
import { checkPolicy } from '../load/check.ts';
import type { Operation } from '../operations.ts';
import { OPERATION_ALGORITHMS } from '../operations.ts';
import { Simulation } from './replay.ts';
import { encodeInputs } from './replay-inputs.ts';
import { SuggestionBuilder } from './suggest.ts';

interface Seen {
  readonly workload: string;
  readonly key: string;
  readonly operation: Operation;
  readonly algorithm: string;
}

const inputs = encodeInputs({
  now: 1_700_000_000_000,
  clockDoubtMs: 0,
  bytes: 32,
  content: 'digest',
  version: 0,
  evidence: ['x509-svid'],
  peerAddress: '10.0.0.1',
});

const jwtInputs = (lifetime: bigint) =>
  encodeInputs({
    now: 1_700_000_000_000,
    clockDoubtMs: 0,
    bytes: 32,
    content: 'typed',
    version: 0,
    evidence: ['x509-svid'],
    peerAddress: '10.0.0.1',
    typed: { type: 'jwt', facts: { lifetime } },
  });

function entryOf({ workload, key, operation, algorithm }: Seen, isAllowed: boolean, leaf: number): object {
  return {
    leaf,
    time: new Date(1_700_000_000_000 + leaf).toISOString(),
    kind: 'key-use',
    subject: workload,
    operation,
    ...(key === '' ? {} : { key }),
    ...(algorithm === '' ? {} : { algorithm }),
    inputs: operation === 'sign-jwt' ? jwtInputs(3600n) : inputs,
    decision: isAllowed ? 'allow' : 'deny',
    ...(isAllowed ? { rule: 'old', performed: 'yes' } : { reason: 'POLICY_DENIED', performed: 'no' }),
  };
}

function suggestionFrom(entries: readonly object[], workloads?: readonly string[]) {
  const builder = new SuggestionBuilder({ workloads });
  for (const entry of entries) builder.add(entry);
  return builder.suggest();
}

const workloads = ['a', 'b', '-c', 'ns/x/sa/y'].map((path) => `spiffe://example.org/${path}`);
const operations = ['sign', 'decrypt', 'mac', 'encrypt', 'generate-data-key', 'random'] as const;
const seen: fc.Arbitrary<Seen> = fc
  .record({
    workload: fc.constantFrom(...workloads),
    key: fc.constantFrom('payments/jwt', 'payments/data', 'x', '.y/-'),
    operation: fc.constantFrom(...operations),
    choice: fc.nat(20),
  })
  .map(({ choice, ...rest }) => {
    const algorithms = OPERATION_ALGORITHMS[rest.operation];
    return rest.operation === 'random'
      ? { ...rest, key: '', algorithm: '' }
      : { ...rest, algorithm: algorithms[choice % algorithms.length]! };
  });

describe('SuggestionBuilder', () => {
  test('produces a valid policy that allows exactly the previously allowed requests', async () => {
    const requests = fc.uniqueArray(fc.tuple(seen, fc.boolean()), {
      selector: ([one]) => JSON.stringify(one),
      maxLength: 60,
    });
    await fc.assert(
      fc.property(requests, (given) => {
        const entries = given.map(([one, isAllowed], leaf) => entryOf(one, isAllowed, leaf));
        const { yaml } = suggestionFrom(entries);
        const bytes = new TextEncoder().encode(yaml);
        expect(checkPolicy(bytes)).toMatchObject({ issues: [], warnings: [] });
        const simulation = new Simulation(compilePolicy(bytes, { hash: 'sha256:suggested' }));
        for (const entry of entries) simulation.add(entry);
        const allowed = given.filter(([, isAllowed]) => isAllowed).length;
        expect(simulation.report()).toMatchObject({
          flips: [],
          cannotReplay: 0,
          stillAllowed: allowed,
          stillDenied: given.length - allowed,
        });
      }),
    );
  });

  const sign = {
    workload: workloads[3]!,
    key: 'payments/jwt',
    operation: 'sign',
    algorithm: 'ES256',
  } as const;

  test('reports exactly how many previously allowed requests the suggested policy would deny', async () => {
    const signing = fc.record({
      workload: fc.constantFrom(workloads[0]!, workloads[3]!),
      key: fc.constantFrom('payments/jwt', 'payments/raw'),
      operation: fc.constantFrom('sign' as const, 'sign-jwt' as const, 'sign-dsse' as const, 'mac' as const),
      algorithm: fc.constantFrom('ES256', ''),
      lifetime: fc.constantFrom(3600n, 3601n),
      became: fc.constantFrom('allowed', 'allowed', 'approved', 'denied'),
    });
    await fc.assert(
      fc.property(fc.array(signing, { maxLength: 40, size: 'max' }), (given) => {
        const entries = given.map(({ became, lifetime, ...one }, leaf) => {
          const entry = entryOf(one, became === 'allowed' || became === 'approved', leaf);
          const isRaw = one.key === 'payments/raw' && one.operation === 'sign';
          return {
            ...entry,
            inputs: {
              ...(one.operation === 'sign-jwt' ? jwtInputs(lifetime) : inputs),
              ...(isRaw ? { raw: true } : {}),
              ...(became === 'approved' ? { approval: { id: 'a-1', votes: [1] } } : {}),
            },
          };
        });
        const { yaml, uncovered } = suggestionFrom(entries);
        const simulation = new Simulation(
          compilePolicy(new TextEncoder().encode(yaml), { hash: 'sha256:s' }),
        );
        for (const entry of entries) simulation.add(entry);
        const { flips } = simulation.report();
        const lost = flips.filter(({ change }) => change === 'now denied');
        expect(lost.reduce((sum, { requests }) => sum + requests, 0)).toBe(uncovered);
        expect(yaml.includes(`would deny ${uncovered} requests`)).toBe(uncovered > 0);
      }),
      { numRuns: 300 },
    );
  });

  test('merges rules only if that grants no extra access', () => {
    const { yaml } = suggestionFrom(
      [
        sign,
        { ...sign, key: 'payments/other' },
        { ...sign, workload: workloads[0]! },
        { ...sign, workload: workloads[0]!, key: 'payments/other' },
        { ...sign, operation: 'mac' as const, algorithm: 'HS256' },
      ].map((one, leaf) => entryOf(one, true, leaf)),
    );
    expect(yaml.slice(yaml.indexOf('version'))).toBe(`version: 1
rules:
  - id: a-sign-jwt
    description: Seen 4 times.
    workloads:
      - "spiffe://example.org/a"
      - "spiffe://example.org/ns/x/sa/y"
    keys:
      - "payments/jwt"
      - "payments/other"
    operations: [sign]
    algorithms: [ES256]

  - id: x-y-mac-jwt
    description: Seen once.
    workloads:
      - "spiffe://example.org/ns/x/sa/y"
    keys:
      - "payments/jwt"
    operations: [mac]
    algorithms: [HS256]
`);
  });

  test('suggests policy rules from the audit entries of only the selected workload', () => {
    const entries = workloads.map((workload, leaf) => entryOf({ ...sign, workload }, true, leaf));
    const { yaml, requests } = suggestionFrom(entries, [workloads[1]!]);
    expect(requests).toBe(1);
    expect(yaml.match(/spiffe:.*"/g)).toEqual([`${workloads[1]}"`]);
  });

  test('notes where the suggested rules allow more than was observed', () => {
    const { notes } = suggestionFrom([
      entryOf(sign, true, 0),
      entryOf(sign, false, 1),
      entryOf({ ...sign, operation: 'decrypt', algorithm: '' }, true, 2),
    ]);
    expect(notes).toEqual([
      `${workloads[3]} was also denied sign ES256 with payments/jwt once, by a window, limit or condition that this policy lacks`,
      `${workloads[3]} specified no algorithm for decrypt with payments/jwt, so all of the key's algorithms are allowed`,
    ]);
  });

  test('notes that a suggested `sign-jwt` rule would disable the raw signing also observed with that key', () => {
    const { notes } = suggestionFrom([
      entryOf(sign, true, 0),
      entryOf({ ...sign, workload: workloads[0]!, operation: 'sign-jwt' }, true, 1),
      entryOf({ ...sign, key: 'other', operation: 'sign-dsse' }, true, 2),
    ]);
    expect(notes).toEqual([
      'payments/jwt was used for typed signing and once for raw signing: these rules allow only typed signing, unless the key was created with --raw-signing',
    ]);
  });

  test('suggests no rule for requests that needed approval', () => {
    const used = entryOf(sign, true, 0) as { inputs: object };
    const { notes, rules } = suggestionFrom([
      { ...used, inputs: { ...used.inputs, approval: { id: 'a-1', votes: [1] } } },
      { ...entryOf(sign, false, 1), reason: 'APPROVAL_REQUIRED' },
    ]);
    expect(rules).toBe(0);
    expect(notes).toEqual([
      `${sign.workload} used ${sign.key} once with approval, which is not covered: add a rule with \`quorum\``,
    ]);
  });

  test('prevents YAML injection from audit entries', () => {
    const { yaml, rules } = suggestionFrom([
      entryOf({ ...sign, key: 'x"]\nrules: []' }, true, 0),
      entryOf({ ...sign, workload: 'spiffe://example.org/a"\n' }, true, 1),
      entryOf({ ...sign, key: 'lastmile/log' }, true, 2),
    ]);
    expect(rules).toBe(0);
    expect(checkPolicy(new TextEncoder().encode(yaml)).issues).toEqual([]);
  });

  test('splits a suggested policy rule for 600 keys into three valid rules', () => {
    const many = Array.from({ length: 600 }, (_, i) => entryOf({ ...sign, key: `k/${i}` }, true, i));
    const { yaml, rules } = suggestionFrom(many);
    expect(rules).toBe(3);
    expect(checkPolicy(new TextEncoder().encode(yaml)).issues).toEqual([]);
  });
});

test('a policy suggested from the audit log allows `re-encrypt` and `decrypt-raw` if a ciphertext in raw format was re-encrypted', () => {
  const entry = entryOf(
    { workload: workloads[0], key: 'x', operation: 're-encrypt', algorithm: 'A256GCM' },
    true,
    1,
  );
  const { yaml } = suggestionFrom([{ ...entry, inputs: { ...inputs, rawCiphertext: true } }]);
  expect(yaml).toContain('operations: [re-encrypt, decrypt-raw]');
});

test('names the profiles of issued certificates in a note, and suggests no rule that allows every profile', () => {
  const builder = new SuggestionBuilder();
  const seen = {
    workload: 'spiffe://example.org/web',
    key: 'pki/ca',
    operation: 'sign-certificate',
    algorithm: 'ES256',
  } as const;
  for (const profile of ['web', 'mail', 'web', 'x\nrules: []']) {
    const typed = { type: 'x509', facts: { profile } } as const;
    const recorded = encodeInputs({
      now: 0,
      clockDoubtMs: 0,
      bytes: 0,
      content: 'typed',
      version: 0,
      evidence: [],
      peerAddress: '',
      typed,
    });
    builder.add({ ...entryOf(seen, true, 0), inputs: recorded });
  }
  const { yaml, rules, uncovered } = builder.suggest();
  expect(yaml).toContain('`certificate: { profiles: [ID, mail, web] }`');
  expect({ rules, uncovered }).toEqual({ rules: 0, uncovered: 4 });
  expect(checkPolicy(Buffer.from(yaml)).issues).toEqual([]);
});

test('limits JWTs to an hour, and reports the longer ones that it saw', () => {
  const seen = { workload: workloads[0], key: 'a/jwt', operation: 'sign-jwt', algorithm: 'ES256' } as const;
  const entries = [60n, 3600n, 3601n, 86_400n].map((lifetime, leaf) => ({
    ...entryOf(seen, true, leaf),
    inputs: jwtInputs(lifetime),
  }));
  const { yaml, uncovered, notes } = suggestionFrom(entries);
  expect(yaml).toContain('    jwt: { maxLifetime: 1h }\n');
  expect(uncovered).toBe(2);
  expect(notes).toEqual([expect.stringContaining('2 times whose lifetime is unknown or over 1h')]);
});
