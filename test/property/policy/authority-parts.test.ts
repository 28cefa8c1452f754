// @module-tag heavy

import { createHash } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { Failure } from '../../../broker/common/errors/failure.ts';
import { certificateRequest } from '../../../broker/keyuse/certificates/issuance/sign-certificate.ts';
import type { SigningKey } from '../../../broker/keyuse/typed-request.ts';
import { compileLoadedPolicy } from '../../../policy/decide/compile.ts';
import type { CertificateProfile, DecisionInputs, Facts } from '../../../policy/decision.ts';
import { type LoadedPolicy, loadPolicy } from '../../../policy/load/load.ts';
import type { Operation } from '../../../policy/operations.ts';
import { type Pattern, parseKeyPattern, parseSpiffeIdPattern } from '../../../policy/rule/pattern.ts';
import { CertificateFixture, NONE, NOW, SELF } from '../../fakes/certificates/certificate-fixture.ts';
import { typedSigner } from '../../fakes/key-use/typed-signer.ts';

/**
 * An approval's authority must cover every part of the policy that the decision and the builder read. The test does not
 * list those parts. It mutates each policy value in turn, and requires a new authority whenever the rule then allows
 * something new.
 */

const SETTLE = 'spiffe://example.org/ns/treasury/sa/settle';
const TYPED_KEY = 'treasury/settlement';
const RAW_KEY = 'treasury/raw';
/** Rules with a quorum, each with the key that its grant covers. */
const GRANTS = [
  ['any-profile', TYPED_KEY],
  ['one-profile', TYPED_KEY],
  ['raw', RAW_KEY],
] as const;

const quorum = { approvals: 1, of: ['treasury'], within: '1d', uses: 5, covers: 'rule' };
const about = { workloads: [SETTLE, 'spiffe://example.org/ns/treasury/sa/second'], keys: [TYPED_KEY] };

function document(issuer: string): object {
  return {
    version: 1,
    approvers: ['anna', 'ben', 'cleo'].map((id, i) => ({
      id,
      keys: [{ method: 'jws', publicKey: JSON.stringify(jwk(i)) }],
    })),
    groups: { treasury: ['anna', 'ben'], others: ['cleo', 'ben'] },
    calendars: { holidays: ['12-25'], freeze: ['2026-11-23'] },
    clock: { maxDoubt: '1s' },
    weights: [{ workloads: [SETTLE], weight: 7 }],
    certificateProfiles: [
      {
        id: 'web',
        issuer,
        subject: { O: 'Example', CN: '*' },
        names: { dns: ['*.example.org'] },
        validity: { max: '1d', default: '1h', backdate: '1m' },
        keyUsage: ['digitalSignature'],
        extKeyUsage: ['clientAuth'],
        possession: 'none',
        crl: { validity: '1d', baseUrl: 'http://pki.example.org' },
      },
      {
        id: 'self',
        issuer: 'self',
        subject: { C: 'DE', CN: 'Own' },
        names: {},
        validity: { max: '1d' },
        keyUsage: ['keyCertSign'],
        ca: { pathLength: 1 },
        wildcards: true,
        mlDsaIssuer: true,
        mlDsaSubjects: true,
      },
    ],
    rules: [
      {
        id: 'any-profile',
        ...about,
        operations: ['sign-jwt', 'sign-certificate', 'sign-dsse'],
        windows: [{ days: 'mon-fri', from: '08:00', to: '18:00', zone: 'UTC', except: ['holidays'] }],
        when: 'request.bytes < 1000 && connection.peerAddress == "10.0.0.1"',
        limits: [{ max: 5, per: '1s', by: 'key' }],
        quorum,
      },
      {
        id: 'one-profile',
        ...about,
        operations: ['sign-certificate', 'sign-jwt'],
        algorithms: ['ES256', 'ES384'],
        'not-after': '2027-01-01T00:00:00Z',
        evidence: { has: ['x509-svid'] },
        certificate: { profiles: ['web'], maxLifetime: '2h' },
        jwt: { issuers: ['https://a.example'], maxLifetime: '1h' },
        quorum,
      },
      { id: 'raw', ...about, keys: [RAW_KEY], operations: ['sign'], quorum },
      { id: 'no', effect: 'deny', ...about, operations: ['sign-jwt'], when: 'request.bytes > 500' },
      {
        id: 'elsewhere',
        workloads: ['spiffe://example.org/other'],
        keys: ['other/*'],
        operations: ['sign', 'sign-jwt', 'sign-certificate', 'sign-dsse', 'verify'],
        algorithms: ['ES512', 'ES256'],
      },
    ],
  };
}

const jwk = (i: number): object => ({
  kty: 'OKP',
  crv: 'Ed25519',
  x: createHash('sha256').update(String(i)).digest('base64url'),
});

let fixture: CertificateFixture;
let loaded: LoadedPolicy;
let signer: SigningKey;
beforeAll(async () => {
  fixture = await CertificateFixture.make();
  signer = { ...fixture.root.key, random: async (length) => new Uint8Array(length) };
  // Only an active policy can have a rule that names no profiles.
  loaded = loadPolicy(new TextEncoder().encode(JSON.stringify(document(fixture.rootPem))), {
    isInForce: true,
  });
  expect(loaded.issues).toEqual([]);
});
afterAll(() => fixture.close());

const FACTS: { readonly [operation in Operation]?: (profile: string) => Facts } = {
  'sign-jwt': () => ({ iss: 'https://a.example', aud: [], lifetime: 600n, header: { typ: 'JWT' } }),
  'sign-dsse': () => ({ payloadType: 'text/plain', bytes: 5n }),
  'sign-certificate': (profile) => ({ profile, lifetime: 600n }),
};
const TYPES = { 'sign-jwt': 'jwt', 'sign-dsse': 'dsse', 'sign-certificate': 'x509' } as const;
const MOMENTS = [
  '2026-11-23T12:00:00Z',
  '2026-11-23T19:00:00Z',
  '2026-12-25T12:00:00Z',
  '2027-01-04T12:00:00Z',
];

/** Returns a string for each outcome that an approved request can have under the rule. */
async function outcome(policy: LoadedPolicy, rule: string, key: string): Promise<ReadonlySet<string>> {
  const set = compileLoadedPolicy(policy, 'h');
  const found = new Set<string>();
  const profiles = policy.certificateProfiles.map(({ id }) => id);
  for (const operation of ['sign', 'sign-jwt', 'sign-dsse', 'sign-certificate'] as const) {
    for (const profile of operation === 'sign-certificate' ? profiles : ['']) {
      for (const [i, at] of MOMENTS.entries()) {
        for (const more of VARIATIONS) {
          const facts = FACTS[operation]?.(profile);
          const type = operation === 'sign' ? undefined : TYPES[operation];
          const decisionInputs: DecisionInputs = {
            now: Date.parse(at),
            clockDoubtMs: 0,
            bytes: 100,
            content: type === undefined ? 'message' : 'typed',
            version: 0,
            typed: type === undefined || facts === undefined ? undefined : { type, facts },
            evidence: ['x509-svid'],
            peerAddress: '10.0.0.1',
            ...more.decisionInputs,
          };
          const question = {
            spiffeId: SETTLE,
            key,
            operation,
            algorithm: more.algorithm ?? 'ES256',
            decisionInputs,
          };
          const { effect, alternatives = [] } = set.decide(question);
          const allowance = alternatives.find((one) => one.rule === rule);
          if (effect !== 'allow' || allowance === undefined) continue;
          if (operation === 'sign' && !set.takesRawSigning(key)) continue;
          const { quorum: asked, limits, guards } = allowance;
          found.add(
            JSON.stringify([
              operation,
              profile,
              i,
              VARIATIONS.indexOf(more),
              asked,
              limits,
              guards.map(({ id, kind, value }) => [id, kind, String(value)]),
              asked?.groups.map((group) => [...set.groupMembers(group)].sort()),
              MOMENTS.map((moment) => allowance.isOpenAt(Date.parse(moment), 0)),
              operation === 'sign-certificate' ? await built(set.certificateProfile(profile)) : '',
            ]),
          );
        }
      }
    }
  }
  return found;
}

const VARIATIONS: readonly {
  readonly algorithm?: string;
  readonly decisionInputs?: Partial<DecisionInputs>;
}[] = [
  {},
  { algorithm: 'ES384' },
  { decisionInputs: { bytes: 600 } },
  { decisionInputs: { bytes: 2000, peerAddress: '10.0.0.2' } },
  { decisionInputs: { clockDoubtMs: 1500 } },
  { decisionInputs: { evidence: [] } },
];

const certificates = new Map<string, string>();
/** Returns the bytes to be signed (in hex) or the error for several applicants. Cached per profile. */
async function built(profile: CertificateProfile | undefined): Promise<string> {
  const name = JSON.stringify(profile);
  const known = certificates.get(name);
  if (known !== undefined) return known;
  const parts: string[] = [];
  for (const applicant of applicants) {
    for (const lifetimeSeconds of [0, 7200, 90_000]) {
      try {
        const asked = {
          key: 'k',
          version: 0,
          algorithm: '',
          profile: profile?.id ?? '',
          applicant,
          lifetimeSeconds,
        };
        const { content } = await certificateRequest(asked, profile, NOW).build(signer);
        parts.push(Buffer.from(content.bytes).toString('hex'));
      } catch (error) {
        if (!(error instanceof Failure)) throw error;
        parts.push(error.message);
      }
    }
  }
  certificates.set(name, parts.join('\n'));
  return parts.join('\n');
}

const SPKI = new Uint8Array(typedSigner('ES256').key.publicKey);
const applicants = [
  SELF,
  { ...SELF, spki: SPKI, subject: [{ type: 'CN', value: 'a' }] },
  {
    ...SELF,
    spki: SPKI,
    subject: [{ type: 'CN', value: 'a.example.org' }],
    names: { ...NONE, dns: ['a.example.org'] },
  },
  { ...SELF, spki: SPKI, subject: [{ type: 'CN', value: 'b' }], names: { ...NONE, dns: ['*.example.org'] } },
];

type Path = readonly (string | number)[];
interface Edit {
  readonly path: Path;
  readonly value: unknown;
}
const GONE = Symbol('gone');

/** Lists single-value mutations: a variant, a value from another field of the same name, a removal or an addition. */
function edits(root: unknown): Edit[] {
  const found: Edit[] = [];
  const byName = new Map<string, Map<string, unknown>>();
  const visit = (value: unknown, path: Path, see: (value: unknown, path: Path) => void): void => {
    see(value, path);
    if (isPattern(value) || typeof value !== 'object' || value === null) return;
    for (const [name, member] of members(value)) visit(member, [...path, name], see);
  };
  visit(root, [], (value, path) => {
    const name = path.findLast((part) => typeof part === 'string');
    if (name === undefined) return;
    const values = byName.get(name) ?? new Map<string, unknown>();
    byName.set(name, values);
    if (!Array.isArray(value)) values.set(JSON.stringify(value), value);
  });
  visit(root, [], (value, path) => {
    const name = path.findLast((part) => typeof part === 'string') ?? '';
    const others = [...(byName.get(name) ?? [])].map(([, other]) => other);
    for (const other of variants(value)) found.push({ path, value: other });
    if (Array.isArray(value)) {
      for (const one of [...others, ...value.map(renamed)])
        found.push({ path: [...path, value.length], value: one });
    } else if (path.length > 0) {
      for (const other of others) if (typeof other === typeof value) found.push({ path, value: other });
      found.push({ path, value: GONE });
    }
    // Add fields that a sibling has and this element lacks.
    if (Array.isArray(value)) {
      for (const [i, one] of value.entries()) {
        for (const [field, member] of value.flatMap((other) =>
          isPlain(other) ? Object.entries(other) : [],
        )) {
          if (isPlain(one) && one[field] === undefined)
            found.push({ path: [...path, i, field], value: member });
        }
      }
    }
  });
  return found;
}

function variants(value: unknown): readonly unknown[] {
  if (typeof value === 'number') return [value + 1, value - 1, value * 2, 0];
  if (typeof value === 'boolean') return [!value];
  if (typeof value === 'string') return [`${value}x`, value.slice(1)];
  if (isPattern(value)) {
    const parse = value.text.startsWith('spiffe:') ? parseSpiffeIdPattern : parseKeyPattern;
    return [parse(value.text.replace(/[^/]+$/, '*')), parse(value.text.replace(/[^/]+$/, '**'))];
  }
  return [];
}

const isPlain = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value) && !(value instanceof Map);
/** A pattern is fully defined by its text, so it counts as one value. */
const isPattern = (value: unknown): value is Pattern =>
  isPlain(value) && 'segments' in value && 'exact' in value;
const renamed = (value: unknown): unknown =>
  isPlain(value) && typeof value['id'] === 'string' ? { ...value, id: `${value['id']}2` } : value;

function members(value: object): readonly (readonly [string | number, unknown])[] {
  if (Array.isArray(value)) return [...value.entries()];
  return value instanceof Map ? [...value.entries()] : Object.entries(value);
}

/** Applies an edit and renumbers the rules, whose index is not part of their meaning. */
function edited(policy: LoadedPolicy, { path, value }: Edit): LoadedPolicy {
  const copy = structuredClone(policy);
  let at: unknown = copy;
  for (const part of path.slice(0, -1))
    at = at instanceof Map ? at.get(part) : (at as Record<string, unknown>)[part];
  const last = path.at(-1)!;
  if (Array.isArray(at)) at.splice(Number(last), 1, ...(value === GONE ? [] : [structuredClone(value)]));
  else if (at instanceof Map) value === GONE ? at.delete(last) : at.set(last, value);
  else (at as Record<string, unknown>)[last] = value === GONE ? undefined : structuredClone(value);
  return { ...copy, rules: copy.rules.map((rule, index) => ({ ...rule, index })) };
}

describe('the policy excerpt that an approval is bound to (`authorityOf`)', () => {
  it.each(GRANTS)(
    'changes with every policy edit that lets the rule %s allow more for the key %s',
    async (rule, key) => {
      const before = await outcome(loaded, rule, key);
      const authority = (policy: LoadedPolicy): string =>
        compileLoadedPolicy(policy, 'h').authorityOf(rule, SETTLE, key);
      const mine = authority(loaded);
      expect(before).not.toEqual(new Set());
      const telling = new Set<unknown>();
      const silent: string[] = [];
      let looked = 0;
      for (const edit of edits(loaded)) {
        if (edit.path.length < 2 && edit.path[0] !== 'maxClockDoubtMs') continue;
        const policy = edited(loaded, edit);
        if (new Set(policy.rules.map(({ id }) => id)).size < policy.rules.length) continue;
        let after: ReadonlySet<string>;
        try {
          after = await outcome(policy, rule, key);
        } catch (error) {
          // The edit is invalid: the policy loader would have rejected it.
          if (error instanceof TypeError || error instanceof RangeError) continue;
          throw error;
        }
        looked++;
        // Requests that are now denied, or that another rule allows freely, use no approval.
        if ([...after].every((one) => before.has(one))) continue;
        telling.add(edit.path[0]);
        if (authority(policy) === mine) silent.push(`${edit.path.join('.')} = ${JSON.stringify(edit.value)}`);
      }
      expect(silent).toEqual([]);
      // Guards against a vacuous test.
      expect(looked).toBeGreaterThan(500);
      expect([...telling].toSorted()).toEqual(
        rule === 'raw' ? ['groups', 'rules'] : ['certificateProfiles', 'groups', 'maxClockDoubtMs', 'rules'],
      );
    },
  );

  it('changes when a certificate profile for CAs is added, unless the rule is limited to named certificate profiles', () => {
    const [web] = loaded.certificateProfiles;
    const ca: CertificateProfile = { ...web!, id: 'ca', keyUsage: ['keyCertSign'], ca: {} };
    const more = { ...loaded, certificateProfiles: [...loaded.certificateProfiles, ca] };
    const authority = (policy: LoadedPolicy, rule: string): string =>
      compileLoadedPolicy(policy, 'h').authorityOf(rule, SETTLE, TYPED_KEY);
    expect(authority(more, 'any-profile')).not.toBe(authority(loaded, 'any-profile'));
    expect(authority(more, 'one-profile')).toBe(authority(loaded, 'one-profile'));
  });
});
