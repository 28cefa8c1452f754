// @module-tag heavy

import { createHash } from 'node:crypto';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { approvalRequirement } from '../../../test/fakes/approvals/approval-fixture.ts';
import {
  ActError,
  APPROVAL_DOMAIN,
  type ApprovalRequest,
  approvalDigest,
  approvalDocument,
  approvalId,
  contentProblem,
  parseApprovalRequest,
  renderApprovalRequest,
  renderContent,
} from './approval-request.ts';
import { termsOf } from './terms.ts';

const sha256 = (text: string | Uint8Array): string => createHash('sha256').update(text).digest('base64url');

const TEXT = '{"amount":"100.00","to":"DE02"}';
const ACT: ApprovalRequest = {
  v: 1,
  origin: 'log.example.org/one',
  requester: 'spiffe://example.org/ns/treasury/sa/settle',
  operation: 'sign',
  key: 'treasury/settlement',
  version: 0,
  algorithm: 'ES256',
  content: { kind: 'message', text: TEXT, sha256: sha256(TEXT), bytes: TEXT.length },
  rule: 'treasury-moves-funds',
  authority: sha256('rule'),
  notBefore: '2026-03-01T12:00:00Z',
  notAfter: '2026-03-01T12:15:00Z',
  uses: 1,
  nonce: 'AAAAAAAAAAAAAAAAAAAAAA',
};

describe('the approval document', () => {
  it('serialises as canonical JSON, with a domain-separated digest', () => {
    const document = approvalDocument(ACT);
    expect(document.startsWith('{"algorithm":"ES256","authority":')).toBe(true);
    const expected = createHash('sha256').update(`${APPROVAL_DOMAIN}${document}`).digest();
    expect(approvalDigest(document)).toEqual(expected);
    expect(approvalId(document)).toBe(expected.toString('hex').slice(0, 32));
    expect(parseApprovalRequest(document)).toEqual(ACT);
  });

  it.each([
    [{ bound: { sha: 'abc' } }, { bound: {} }],
    [{ bound: { sha: 'abc' } }, { bound: { sha: 1 } }],
    [1, -1].map((files) => ({ content: { kind: 'manifest', files, bytes: 1, sha256: sha256('') } })),
  ])('accepts %j, but not %j', (valid, invalid) => {
    const parse = (members) => parseApprovalRequest(approvalDocument({ ...ACT, ...members }));
    expect(parse(valid)).toMatchObject(valid);
    expect(() => parse(invalid)).toThrow(/is not an? .*approval request/);
  });

  it('rejects non-canonical JSON and unknown or invalid members', () => {
    const document = approvalDocument(ACT);
    for (const bad of [
      document.replace('{"algorithm"', '{ "algorithm"'),
      document.replace('"uses":1', '"uses":1,"uses":2'),
      document.replace('"uses":1', '"uses":0'),
      document.replace('"v":1', '"v":2'),
      approvalDocument({ ...ACT, extra: 1 } as ApprovalRequest),
      approvalDocument({ ...ACT, content: { kind: 'any', text: 'x' } } as unknown as ApprovalRequest),
      approvalDocument({ ...ACT, content: { kind: 'toString' } } as unknown as ApprovalRequest),
      approvalDocument({ ...ACT, notAfter: '2026-13-01T12:15:00Z' }),
      '',
      'null',
      '[]',
    ])
      expect(() => parseApprovalRequest(bad), bad).toThrow(ActError);
  });

  it('has a digest that changes if any field of the approval request changes', () => {
    const digest = approvalDigest(approvalDocument(ACT)).toString('hex');
    const others: ApprovalRequest[] = [
      { ...ACT, origin: 'log.example.org/two' },
      { ...ACT, requester: `${ACT.requester}2` },
      { ...ACT, operation: 'sign-jwt' },
      { ...ACT, key: 'treasury/other' },
      { ...ACT, version: 1 },
      { ...ACT, algorithm: 'ES384' },
      { ...ACT, content: { ...ACT.content, text: `${TEXT} ` } as ApprovalRequest['content'] },
      { ...ACT, rule: 'another' },
      { ...ACT, authority: sha256('changed') },
      { ...ACT, notBefore: '2026-03-01T12:00:01Z' },
      { ...ACT, notAfter: '2026-03-01T12:15:01Z' },
      { ...ACT, uses: 2 },
      { ...ACT, nonce: 'BAAAAAAAAAAAAAAAAAAAAA' },
    ];
    const digests = others.map((act) => approvalDigest(approvalDocument(act)).toString('hex'));
    expect(new Set([digest, ...digests]).size).toBe(others.length + 1);
  });
});

describe('renderApprovalRequest', () => {
  it('shows the requester, key, rule, use count, expiry, origin and content', () => {
    const text = renderApprovalRequest(ACT);
    for (const part of [
      ACT.requester,
      ACT.key,
      'the version active at use',
      ACT.rule,
      'once',
      ACT.notAfter,
      ACT.origin,
      '  | {"amount":"100.00","to":"DE02"}',
    ])
      expect(text).toContain(part);
  });

  it('tells the approver when the content is not shown, is unrestricted under a grant, or is in an attachment', () => {
    const digest = sha256('x');
    expect(
      renderApprovalRequest({ ...ACT, content: { kind: 'not-shown', sha256: digest, bytes: 32 } }),
    ).toContain('CONTENT NOT SHOWN');
    expect(
      renderApprovalRequest({ ...ACT, content: { kind: 'any' }, operation: '*', algorithm: '*', uses: 50 }),
    ).toMatch(/everything that the rule allows[\s\S]*up to 50 times[\s\S]*ANY: a standing grant/);
    expect(
      renderApprovalRequest({ ...ACT, content: { kind: 'attached', sha256: digest, bytes: 99 } }),
    ).toContain('NOT AVAILABLE: 99 bytes');
  });

  it('prevents a requester from spoofing request fields through the content or key name', async () => {
    await fc.assert(
      fc.property(fc.string({ unit: 'binary' }), fc.string({ unit: 'binary' }), (text, key) => {
        const rendered = renderApprovalRequest({
          ...ACT,
          key,
          content: { kind: 'message', text, sha256: sha256(text), bytes: 1 },
        });
        const lines = rendered.trimEnd().split('\n');
        // Quoted content has a `|` prefix, and continuation lines are indented under their value.
        const own = lines.filter((line) => !/^ {2}\|[ >]|^ {12}/.test(line));
        expect(own.length).toBe(key === '' ? 13 : 14);
        expect(rendered.replaceAll('\n', '').replaceAll('\t', '')).not.toMatch(/[\p{C}\p{Zl}\p{Zp}]/u);
      }),
    );
    const rlo = renderApprovalRequest({ ...ACT, key: 'pay\u202ements\nwho asks:   somebody' });
    expect(rlo).toContain('pay\\u{202e}ments\\u{a}who asks:');
  });

  it('wraps at 80 columns and escapes invisible characters', () => {
    const text = `pay 100${' '.repeat(73)}how often:  once\u3164\u00a0${'x'.repeat(200)}`;
    const rendered = renderApprovalRequest({
      ...ACT,
      requester: `spiffe://example.org/${'a'.repeat(500)}`,
      content: { kind: 'message', text, sha256: sha256(text), bytes: Buffer.byteLength(text) },
    });
    expect(Math.max(...rendered.split('\n').map(({ length }) => length))).toBeLessThanOrEqual(80);
    expect(rendered).toContain('\n  |>    how often:  once\\u{3164}\\u{a0}xxx');
  });
});

it('renders an attachment as quoted, escaped text, or as a short preview if binary', () => {
  expect(renderContent(Buffer.from('pay\u200b 1\nhow often:  once'))).toBe(
    '  | pay\\u{200b} 1\n  | how often:  once',
  );
  const binary = renderContent(Buffer.alloc(20_000, 0xff)).split('\n');
  expect(binary).toHaveLength(9);
  expect(binary[0]).toMatch(/no text, but 20000 bytes/);
});

it.each(['\n', '\u0001', 'a', '\u{1f511}'])(
  'truncates long content (%j) and marks the truncation',
  (character) => {
    const content = Buffer.from(character.repeat((1 << 20) / Buffer.byteLength(character)));
    const shown = renderContent(content);
    expect(Buffer.byteLength(JSON.stringify(shown))).toBeLessThan(512 * 1024);
    const lines = shown.split('\n');
    for (const line of [lines.at(0), lines.at(-1)]) expect(line).toMatch(/^[^ ].*1048576 bytes.*65536/);
    expect(shown).not.toContain('\\u{d83d}');
  },
);

describe('contentProblem', () => {
  const digest = sha256('hello');
  it('reports an approval request whose content is missing or does not match its digest', () => {
    expect(
      contentProblem({ kind: 'message', text: 'hello', sha256: digest, bytes: 5 }, undefined),
    ).toBeUndefined();
    expect(contentProblem({ kind: 'message', text: 'hullo', sha256: digest, bytes: 5 }, undefined)).toMatch(
      /digest/,
    );
    expect(
      contentProblem({ kind: 'attached', sha256: digest, bytes: 5 }, Buffer.from('hello')),
    ).toBeUndefined();
    expect(contentProblem({ kind: 'attached', sha256: digest, bytes: 5 }, Buffer.from('hullo'))).toMatch(
      /digest/,
    );
    expect(contentProblem({ kind: 'attached', sha256: digest, bytes: 5 }, undefined)).toMatch(/not attached/);
    expect(contentProblem({ kind: 'not-shown', sha256: '', bytes: 0 }, undefined)).toMatch(/no digest/);
  });

  it('limits inline content to 16 KiB of JSON', () => {
    const of = (length: number) => {
      const text = 'a'.repeat(length);
      return contentProblem({ kind: 'message', text, sha256: sha256(text), bytes: length }, undefined);
    };
    const overhead = JSON.stringify({ kind: 'message', text: '', sha256: digest, bytes: 16_000 }).length;
    expect(of(16 * 1024 - overhead)).toBeUndefined();
    expect(of(16 * 1024 - overhead + 1)).toMatch(/too long/);
  });
});

it.each([{}, 'why', null, ['a'], { reason: '' }, { reason: 1 }, { reason: 'a', hidden: 'b' }])(
  'rejects an approval document with the malformed caller context %j',
  (context) => {
    expect(() => parseApprovalRequest(approvalDocument({ ...ACT, context: context as never }))).toThrow(
      ActError,
    );
  },
);

it('refuses to create an approval request if the caller-supplied reason and artefact name would make it too large', () => {
  const context = { artefact: '"'.repeat(512), reason: '"'.repeat(512) };
  const onBehalfOf = { subject: 's'.repeat(2000), priorActors: ['a'.repeat(3500)] };
  expect(termsOf(approvalRequirement('x'.repeat(16_000), { onBehalfOf }), () => '')).not.toHaveProperty(
    'context',
  );
  expect(() => termsOf(approvalRequirement('x'.repeat(16_000), { onBehalfOf, context }), () => '')).toThrow(
    'shorten its context',
  );
});
