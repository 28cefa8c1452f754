import { generateKeyPairSync, hash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { Verifier } from '@sigstore/verify';
import { describe, expect, test, vi } from 'vitest';
import { digestOf, statementOf } from '../../../../deploy/release/provenance.ts';
import { SLSA, statementSigner } from '../../../../test/fakes/identity/statements.ts';
import { parseStatementTrust } from '../../../server/reload/statement-files.ts';
import { appraiseStatement } from './appraise-statement.ts';

const now = Date.parse('2026-06-01T00:00:00Z');
const signer = statementSigner();
const trusting = (pem) => parseStatementTrust('public-keys', pem, 'keys.pem');
const appraise = (text, more = {}) =>
  appraiseStatement({ content: Buffer.from(text).toString('base64'), now }, [
    { name: 'build', signer: 's', predicateType: SLSA, record: {}, ...trusting(signer.pem), ...more },
  ]);

test.each([
  ['ec', { namedCurve: 'P-384' }],
  ['ed25519', {}],
  ['rsa', { modulusLength: 2048 }],
])("accepts Lastmile's own release provenance, signed with an %s key", (type, options) => {
  const { pem, envelope } = statementSigner(generateKeyPairSync(type, options));
  const build = { commit: 'c'.repeat(40), platform: 'linux-x64', inputs: {}, tools: {} };
  const record = {
    builder: '/runDetails/builder/id',
    commit: '/buildDefinition/resolvedDependencies/0/digest/gitCommit',
  };
  expect(
    appraise(envelope(statementOf('.', ['LICENSE'], build)), { record, ...trusting(signer.pem + pem) }),
  ).toMatchObject({
    subjects: [`sha256:${digestOf('LICENSE')}`],
    claims: { builder: 'urn:lastmile:builder:clone', commit: build.commit },
    issuedAt: 0,
  });
});

const altered = (change) => JSON.stringify({ ...JSON.parse(signer.about(['a'])), ...change });

test.each([
  ['another key', statementSigner().about(['a']), {}, /not in `public_keys`/],
  ['another payload', altered({ payload: JSON.parse(signer.about(['b'])).payload }), {}, /altered/],
  ['no signature', altered({ signatures: [] }), {}, /altered/],
  ['another payload type', altered({ payloadType: 'text/plain' }), {}, /not a DSSE envelope/],
  ['another predicate type', signer.about(['a'], {}, 'urn:é'), {}, /predicate type urn:\?$/],
  ['no subject', signer.about([]), {}, /list of 1 to 4096/],
  ['broken JSON', '{', {}, /not JSON/],
  ['no time', signer.about(['a']), { issuedAt: '/at' }, /no RFC 3339 time at \/at/],
  ['a future time', signer.about(['a'], { at: '2026-06-02T00:00:00Z' }), { issuedAt: '/at' }, /future/],
  ['an escape in a claim', signer.about(['a'], { x: '\x1b' }), { record: { x: '/x' } }, /control/],
  ['a long claim', signer.about(['a'], { x: 'x'.repeat(1024) }), { record: { x: '/x' } }, /1024 bytes/],
])('rejects a signed in-toto statement with %s', (_, text, more, message) => {
  expect(() => appraise(text, more)).toThrow(message);
});

const invalid = (why: RegExp) =>
  expect.objectContaining({ reason: 'EVIDENCE_INVALID', message: expect.stringMatching(why) });

test('accepts one valid signature among four, and does not try a fifth', () => {
  const { signatures } = JSON.parse(signer.about(['a']));
  const withInvalid = (count) => altered({ signatures: [...Array(count).fill(null), ...signatures] });
  expect(appraise(withInvalid(3)).signer).toBe('s');
  expect(() => appraise(withInvalid(4))).toThrow(invalid(/more than 4 signatures/));
});

test('a statement may be dated at most a minute ahead', () => {
  const dated = (at) => appraise(signer.about(['a'], { at }), { issuedAt: '/at' });
  expect(dated('2026-06-01T00:01:00Z').issuedAt).toBe(now + 60_000);
  expect(() => dated('2026-06-01T00:01:01Z')).toThrow(invalid(/future, 61 s ahead/));
});

test('records no claim for a field that the predicate lacks', () => {
  expect(appraise(signer.about(['a']), { record: { reviewer: '/reviewer' } }).claims).toEqual({});
});

test.each([
  [{ subject: [{ name: 'a', digest: { sha1: hash('sha1', 'a') } }] }, /no subject has a SHA-256/],
  [{ _type: 1 }, /not an in-toto statement/],
])('rejects a correctly signed statement with %j', (change, why) => {
  const statement = JSON.parse(atob(JSON.parse(signer.about(['a'])).payload));
  expect(() => appraise(signer.envelope({ ...statement, ...change }))).toThrow(invalid(why));
});

test.each([{ payload: [123, 125] }, { signatures: {} }])('rejects an envelope with %j', (change) => {
  expect(() => appraise(altered(change))).toThrow(invalid(/not a DSSE envelope/));
});

test('rejects a key file that is empty, truncated or contains a private key', () => {
  const secret = generateKeyPairSync('ed25519').privateKey.export({ format: 'pem', type: 'pkcs8' });
  for (const pem of ['', signer.pem + signer.pem.slice(0, 60), secret])
    expect(() => trusting(pem)).toThrow(/PUBLIC KEY/);
});

const vectors = new URL('../../../../../shared/vectors/sigstore/', import.meta.url);

describe.skipIf(!existsSync(vectors))(
  'verification of a Sigstore provenance bundle from GitHub Actions (needs the samples in ../shared/vectors)',
  () => {
    const read = (name) => readFileSync(new URL(name, vectors), 'utf8');
    const workflow = 'https://github.com/sigstore/sigstore-js/.github/workflows/release.yml';
    const check = (sigstore = {}, edit = (bundle) => bundle) => {
      const bundle = JSON.parse(read('bundle-provenance.json'));
      edit(bundle);
      return appraise(JSON.stringify(bundle), {
        ...parseStatementTrust('sigstore-root', read('trusted-root-public-good.json'), 'root.json'),
        predicateType: 'https://slsa.dev/provenance/v0.2',
        record: { builder: '/builder/id' },
        sigstore: {
          issuer: 'https://token.actions.githubusercontent.com',
          identity: `${workflow}@refs/heads/main`,
          repositoryId: '495574555',
          ...sigstore,
        },
      });
    };

    test("returns the artifact digest, the build claims and the transparency log's timestamp", () => {
      const { subjects, claims, issuedAt } = check();
      expect(subjects).toEqual([expect.stringMatching(/^sha512:76176ffa/)]);
      expect(claims).toEqual({
        builder: 'https://github.com/actions/runner',
        source_ref: 'refs/heads/main',
        source_sha: 'dae8bd8eb433a4147b4655c00fe73e0f22bc0fb1',
      });
      expect(new Date(issuedAt).toISOString()).toMatch(/^2023-04-18/);
    });

    test.each([
      [{ issuer: 'https://gitlab.com' }, /another issuer/],
      [{ identity: workflow }, /another identity/],
      [{ identity: `${workflow}@refs/heads/mai.` }, /another identity/],
      [{ identity: `${workflow}@refs/tags/*` }, /another identity/],
      [{ repositoryId: '49557455' }, /another repository_id/],
    ])(
      'rejects a Sigstore bundle if the configuration expects a different signer: %j',
      (sigstore, message) => {
        expect(() => check(sigstore)).toThrow(message);
      },
    );

    test('a trusted signer identity that ends in @refs/tags/* matches only runs of the named workflow on a Git tag', () => {
      // The sample was built from a branch, so replace the name after the library has verified it.
      const { verify } = Verifier.prototype;
      using spy = vi.spyOn(Verifier.prototype, 'verify');
      const signedBy = (subjectAlternativeName) => {
        spy.mockImplementation(function (entity) {
          return { identity: { ...verify.call(this, entity).identity, subjectAlternativeName } };
        });
        return check({ identity: `${workflow}@refs/tags/*` });
      };
      for (const tag of ['v1.2.3', 'cli/v2'])
        expect(signedBy(`${workflow}@refs/tags/${tag}`).signer).toBe('s');
      for (const rest of ['@refs/tags-old/v1', '@refs/heads/x@refs/tags/v1', '.old@refs/tags/v1'])
        expect(() => signedBy(workflow + rest)).toThrow(/another identity/);
    });

    test('rejects a Sigstore bundle whose artifact digest or timestamp was altered, or that has no transparency log entry', () => {
      const edits = [
        ({ dsseEnvelope: envelope }) => {
          envelope.payload = btoa(atob(envelope.payload).replace(/76176ffa\w+/, hash('sha512', 'other')));
        },
        ({
          verificationMaterial: {
            tlogEntries: [entry],
          },
        }) => {
          entry.integratedTime = String(Number(entry.integratedTime) + 1);
        },
        ({ verificationMaterial }) => verificationMaterial.tlogEntries.pop(),
      ];
      const reasons = [
        /payload hash mismatch/,
        /inclusion promise could not be verified/,
        /expected 1 timestamps/,
      ];
      for (const [i, edit] of edits.entries()) expect(() => check({}, edit)).toThrow(reasons[i]);
    });
  },
);

test.each([{ _type: 'urn:other' }, { predicateType: 'urn:sbom', subject: [] }])(
  'a statement with %j is untrusted, not malformed',
  (change) => {
    const statement = JSON.parse(atob(JSON.parse(signer.about(['a'])).payload));
    expect(() => appraise(signer.envelope({ ...statement, ...change }))).toThrow(
      expect.objectContaining({ reason: 'EVIDENCE_UNTRUSTED' }),
    );
  },
);
