import { existsSync, readdirSync, readFileSync } from 'node:fs';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { formatEntry } from '../../../test/fakes/audit/entry-text.ts';
import { canonicalize } from './canonical.ts';
import type { EntryDraft } from './entry.ts';
import { BOUNDS, boundString, parseEntry, type SequencerFields } from './entry-format.ts';

const place: SequencerFields = {
  leaf: 7,
  seq: 3,
  prev: 'cHJldg',
  salt: 'c2FsdA',
  time: '2026-01-02T03:04:05.678Z',
};
const draft: EntryDraft = {
  kind: 'key-use',
  subject: 'spiffe://example.org/a',
  operation: 'sign',
  decision: 'allow',
};

const vectors = new URL('../../../../shared/vectors/jcs/', import.meta.url);
describe.skipIf(!existsSync(vectors))(
  'canonical JSON encoding of the RFC 8785 test vectors (skipped where ../shared/vectors/jcs is absent)',
  () => {
    const names = existsSync(vectors) ? readdirSync(new URL('input/', vectors)) : [];
    it.each(names)('produces the expected canonical JSON for the RFC 8785 test vector %s', (name) => {
      const input: unknown = JSON.parse(readFileSync(new URL(`input/${name}`, vectors), 'utf8'));
      expect(canonicalize(input)).toBe(readFileSync(new URL(`output/${name}`, vectors), 'utf8').trimEnd());
    });
  },
);

describe('canonicalize', () => {
  it.each([[undefined], [Number.NaN], [Number.POSITIVE_INFINITY], ['\ud800'], [[undefined]], [1n]])(
    'throws TypeError for %s, which canonical JSON cannot represent',
    (value) => {
      expect(() => canonicalize(value)).toThrow(TypeError);
    },
  );
});

const text = fc.oneof(
  fc.string(),
  fc.string({ unit: 'binary' }),
  fc.string({ unit: 'grapheme', maxLength: 400 }),
);
const whole = fc.maxSafeNat();
const content = fc.record(
  { kind: fc.constantFrom('message', 'signature', 'plaintext'), bytes: whole, sha256: text },
  { requiredKeys: ['kind', 'bytes'] },
);
const json = fc.dictionary(
  text,
  fc.oneof(text, whole, fc.boolean(), fc.array(text), fc.dictionary(text, text)),
  { maxKeys: 6 },
);
const drafts = fc.record(
  {
    kind: fc.constantFrom('key-use', 'log'),
    subject: text,
    operation: text,
    decision: fc.constantFrom('allow', 'deny'),
    credential: text,
    credentialKey: text,
    peer: text,
    key: text,
    version: whole,
    algorithm: text,
    rule: text,
    policy: text,
    reason: text,
    performed: fc.constantFrom('no', 'unknown', 'yes'),
    input: content,
    output: content,
    attempts: fc.array(
      fc.record(
        {
          token: text,
          outcome: fc.constantFrom('ok', 'failed'),
          ckr: text,
          reason: text,
          performed: fc.constant('no'),
          micros: whole,
        },
        { requiredKeys: ['token', 'outcome', 'performed', 'micros'] },
      ),
      { maxLength: 12 },
    ),
    generation: whole,
    latencyMicros: fc.double({ min: 0, max: 1e9, noNaN: true }),
    traceId: text,
    inputs: json,
    detail: json,
  },
  { requiredKeys: ['kind', 'subject', 'operation', 'decision'] },
) as fc.Arbitrary<EntryDraft>;

describe('formatEntry', () => {
  it('serialises randomly generated audit entries as canonical JSON without losing a field', async () => {
    await fc.assert(
      fc.property(drafts, (any) => {
        const written = formatEntry(any, place);
        expect(written).toBe(canonicalize(JSON.parse(written)));
        const entry = parseEntry(Buffer.from(written));
        expect(Object.keys(entry)).toEqual(
          expect.arrayContaining(
            Object.keys(any).filter((name) => any[name as keyof EntryDraft] !== undefined),
          ),
        );
        expect(entry).toMatchObject(place);
      }),
      { numRuns: 300 },
    );
  });

  it('preserves every field that is within its size limit', () => {
    const full: EntryDraft = {
      ...draft,
      key: 'payments/jwt',
      version: 2,
      input: { kind: 'message', bytes: 3, sha256: 'abc' },
      attempts: [{ token: 'T1', outcome: 'failed', ckr: 'CKR_DEVICE_ERROR', performed: 'no', micros: 12 }],
      inputs: { b: 1, a: ['x', { z: true, y: 'é' }] },
      latencyMicros: 99,
    };
    expect(parseEntry(Buffer.from(formatEntry(full, place)))).toEqual({ ...full, ...place, v: 1 });
  });

  it("writes an audit entry's attestation fields as canonical JSON, and throws instead of truncating them if they are too long", () => {
    const written = (subject: string) =>
      formatEntry(
        {
          kind: 'key-use',
          subject: 's',
          operation: 'sign',
          decision: 'allow',
          attempts: [],
          credential: 'c',
          reason: 'r',
          proof: true,
          authorities: ['a'],
          attested: { onBehalfOf: { subject }, evidence: [] },
        },
        place,
      );
    expect(canonicalize(JSON.parse(written('anna')))).toBe(written('anna'));
    expect(() => written('x'.repeat(BOUNDS.attested))).toThrow('does not fit');
    // `attested` fits in the space that the next test uses for escapes in `subject`. A SPIFFE ID needs none.
    expect(BOUNDS.attested).toBeLessThanOrEqual(BOUNDS.subject * 5);
  });

  it('keeps every attempt of a MAC that two tokens refused under eight versions, as canonical JSON', () => {
    const attempt = { token: 'a'.repeat(16), outcome: 'ok', performed: 'yes', micros: 10_000 } as const;
    const attempts = Array(8)
      .fill([attempt, { ...attempt, calls: 1, confirms: true }])
      .flat();
    const entry = formatEntry({ ...draft, attempts }, place);
    expect(parseEntry(Buffer.from(entry)).attempts).toEqual(attempts);
    expect(entry).toBe(canonicalize(JSON.parse(entry)));
  });

  it('stays below 65,535 bytes with every field at its maximum size', () => {
    const huge = '\u0001'.repeat(100_000);
    const digested = { kind: 'message', bytes: Number.MAX_SAFE_INTEGER, sha256: huge } as const;
    const attempt = {
      token: huge,
      outcome: 'failed',
      ckr: huge,
      reason: huge,
      performed: 'unknown',
      micros: Number.MAX_SAFE_INTEGER,
      calls: 1,
      confirms: true,
    } as const;
    const entry = formatEntry(
      {
        kind: 'key-use',
        subject: huge,
        operation: huge,
        decision: 'allow',
        credential: huge,
        credentialKey: huge,
        authorities: Array(5).fill('a'.repeat(64)),
        peer: huge,
        key: huge,
        version: Number.MAX_SAFE_INTEGER,
        algorithm: huge,
        rule: huge,
        policy: huge,
        reason: huge,
        performed: 'unknown',
        input: digested,
        output: digested,
        attempts: Array.from({ length: 50 }, () => attempt),
        generation: Number.MAX_SAFE_INTEGER,
        latencyMicros: Number.MAX_SAFE_INTEGER,
        traceId: huge,
        callerContext: { reason: 'x'.repeat(BOUNDS.callerContext - 13) },
        inputs: { a: 'x'.repeat(BOUNDS.inputs - 8) },
        detail: { a: 'x'.repeat(BOUNDS.detail - 8) },
      },
      {
        view: { version: Number.MAX_SAFE_INTEGER, ageMs: Number.MAX_SAFE_INTEGER },
        leaf: Number.MAX_SAFE_INTEGER,
        seq: Number.MAX_SAFE_INTEGER,
        prev: 'x'.repeat(43),
        salt: 'x'.repeat(22),
        lastUse: Number.MAX_SAFE_INTEGER,
        time: place.time,
      },
    );
    expect(Buffer.byteLength(entry)).toBeLessThan(65_535);
    expect(entry).not.toContain('omittedBytes');
  });

  it('records the largest allowed caller-supplied request context without truncation, as canonical JSON', () => {
    const [short, long] = ['"'.repeat(128), '"'.repeat(512)];
    const callerContext = { tool: short, artefact: long, reason: long, ticket: short };
    const entry = formatEntry({ ...draft, authorities: ['a'], credential: 'c', callerContext }, place);
    expect(parseEntry(Buffer.from(entry)).callerContext).toEqual(callerContext);
    expect(entry).toBe(canonicalize(JSON.parse(entry)));
  });

  it("records only the size of an audit entry's policy decision inputs if they exceed 4 KiB", () => {
    const entry = parseEntry(Buffer.from(formatEntry({ ...draft, inputs: { a: 'é'.repeat(2100) } }, place)));
    expect(entry.inputs).toEqual({ omittedBytes: 4208 });
  });

  it('truncates a long string at a character boundary and notes the omitted length', async () => {
    await fc.assert(
      fc.property(fc.string({ unit: 'binary', minLength: 20, maxLength: 300 }), (long) => {
        const bounded = boundString(long.toWellFormed(), BOUNDS.short);
        expect(Buffer.byteLength(bounded)).toBeLessThanOrEqual(BOUNDS.short);
        expect(bounded.isWellFormed()).toBe(true);
      }),
    );
    expect(boundString('k'.repeat(100), 64)).toBe(`${'k'.repeat(48)}…+52`);
  });

  it.each([-1, 1.5, Number.NaN, 2 ** 53])('rejects the invalid key version number %d', (version) => {
    expect(() => formatEntry({ ...draft, version }, place)).toThrow(TypeError);
  });
});

describe('parseEntry', () => {
  const written = formatEntry(draft, place);
  it('tolerates fields added by a later minor version', () => {
    expect(parseEntry(Buffer.from(written.replace('"v":1', '"v":1,"zeal":{}')))).toMatchObject(place);
  });
  it.each([
    '',
    '[]',
    'null',
    '{',
    written.replace('"v":1', '"v":2'),
    written.replace('"leaf":7', '"leaf":-7'),
    written.replace('key-use', 'other'),
    written.replace('"seq":3,', ''),
  ])('rejects the malformed audit entry %s', (bad) =>
    expect(() => parseEntry(Buffer.from(bad))).toThrow('entry'),
  );
});

it.each([
  [12.2, '"view":{"ageMs":13,"version":7}}'],
  [Number.POSITIVE_INFINITY, '"view":{"version":7}}'],
])(
  "writes the version and age of the broker's copy of cluster state as an audit entry's last field (age: %d ms)",
  (ageMs, end) => {
    const draft = { kind: 'log', subject: 's', operation: 'o', decision: 'allow', version: 1 } as const;
    const text = formatEntry(draft, {
      leaf: 0,
      time: '',
      salt: '',
      seq: 0,
      prev: '',
      view: { version: 7, ageMs },
    });
    expect(text.slice(-end.length)).toBe(end);
    expect(canonicalize(JSON.parse(text))).toBe(text);
  },
);
