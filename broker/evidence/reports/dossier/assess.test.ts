import { expect, it } from 'vitest';
import { assess as assessWith } from './assess.ts';
import { matchAttestations } from './attested-versions.ts';

const assess = (facts) => assessWith(facts, matchAttestations([], [], []));
const replica = { serial: 's', state: 'live', unverifiedAttributes: [] };
const version = { version: 1, state: 'active', provenance: 'created', extraUsages: [], replicas: [replica] };
const creation = { leaf: 3, version: 1, operation: 'Admin.CreateKey', outcome: 'done', state: 'active' };
const selfTest = { version: 1, serial: 's', passed: true, custody: 'hardware', firstAt: '2026-02-01' };
const counted = { serial: 's', records: 9, uncounted: 0, countedSince: '2026-01-01' };
const PROTECTED = {
  gaps: [],
  tokens: [{ serial: 's', name: 'hsm' }],
  versions: [version],
  events: [creation],
  selfTests: [selfTest],
  reconciliation: [counted],
  findings: [],
  quarantines: [],
};
const withVersion = (more) => ({ versions: [{ ...version, ...more }] });
const withReplica = (more) => withVersion({ replicas: [{ ...replica, ...more }] });

it("rates a key as protected if it was generated in an HSM whose usage counters cover the key's whole life", () => {
  expect(assess(PROTECTED)).toMatchObject({ verdict: 'protected', concerns: [], unproven: [] });
  expect(assess({ ...PROTECTED, gaps: ['pruned'] }).verdict).toBe('incomplete');
});

it.each([
  ['existed before', withVersion({ provenance: 'imported' })],
  ['existed before', withVersion({ provenance: 'bound' })],
  ['wrapped form', withVersion({ provenance: 'replicated' })],
  ['can also unwrap', withVersion({ extraUsages: ['unwrap'] })],
  ['unverified attributes on token hsm', withReplica({ unverifiedAttributes: ['CKA_COPYABLE'] })],
  ['no longer checks', withReplica({ state: 'taken-off' })],
  ['no passed self-test', withReplica({ serial: 'other' })],
  ['records its creation', { events: [] }],
  ['missing from the catalog', { selfTests: [selfTest, { ...selfTest, version: 2 }] }],
  ['is unknown', { events: [creation, { ...creation, outcome: 'unknown' }] }],
  ['software token', { selfTests: [{ ...selfTest, custody: 'software' }] }],
  ['not known to keep', { selfTests: [{ ...selfTest, custody: 'unknown' }] }],
  ['no usage count', { reconciliation: [{ ...counted, countedSince: undefined }] }],
  ['starts only at', { reconciliation: [{ ...counted, countedSince: '2026-03-01' }] }],
  ['2 of 9', { reconciliation: [{ ...counted, uncounted: 2 }] }],
])(
  'rates a key as unproven if evidence of its protection is missing, with the explanation "%s"',
  (text, change) => {
    expect(assess({ ...PROTECTED, ...change })).toMatchObject({
      verdict: 'unproven',
      unproven: [expect.stringContaining(text)],
    });
  },
);

it.each([
  ['marked compromised', withVersion({ state: 'compromised' })],
  ['marked compromised', { events: [creation, { ...creation, state: 'compromised' }] }],
  ['(acknowledged): bypass', { findings: [{ leaf: 7, text: 'bypass', acknowledged: { leaf: 8 } }] }],
  ['marked compromised', withVersion({ state: 'compromised-decrypts' })],
  ['hsm was quarantined', { quarantines: [{ leaf: 7, serial: 's', finding: 'wrong signature' }] }],
  ['failed a self-test', { selfTests: [selfTest, { ...selfTest, passed: false }] }],
])(
  '`keys dossier` reports the problem "%s" with a key\'s protection, even if part of the key\'s audit history is missing',
  (text, change) => {
    expect(assess({ ...PROTECTED, ...change, gaps: ['pruned'] })).toMatchObject({
      verdict: 'concerns',
      concerns: [{ text: expect.stringContaining(text) }],
    });
  },
);

const CONFINED = {
  format: 'marvell',
  publicKeySha256: 'aa',
  device: 'card 7',
  isGenerated: true,
  isExportable: false,
  outOfDate: undefined,
};
const CLONABLE = { ...CONFINED, format: 'luna', isExportable: undefined };
const EXPIRED = { ...CONFINED, outOfDate: 'its chain expired on 2025-11-16' };

/** Each replica holds the public key `aa`, unless it names another. */
function assessAttested(change, ...evidence) {
  const facts = { ...PROTECTED, ...change };
  const held = facts.versions.flatMap(({ version, provenance, replicas }) =>
    replicas.map(({ serial, sha256 = 'aa' }) => ({
      key: 'k',
      version,
      provenance,
      serial,
      sha256,
      isLogged: true,
      isOnSoftware: facts.selfTests.some((one) => one.serial === serial && one.custody === 'software'),
    })),
  );
  return assessWith(facts, matchAttestations([], held, evidence));
}

const BOUND = withVersion({ provenance: 'bound' });
const SOFTWARE = { selfTests: [{ ...selfTest, custody: 'software' }] };
const UNKNOWN_CUSTODY = { selfTests: [{ ...selfTest, custody: 'unknown' }] };
const UNVERIFIED = withReplica({ unverifiedAttributes: ['CKA_LOCAL', 'CKA_EXTRACTABLE', 'CKA_COPYABLE'] });

it.each([
  [BOUND, CONFINED, /generation is attested, but its earlier use is unknown/],
  [BOUND, CLONABLE, /generation is attested, but its earlier use and other copies are unknown/],
  [BOUND, EXPIRED, /Its generation, earlier use and other copies are unknown/],
  [BOUND, { ...CONFINED, isExportable: true }, /Its generation, earlier use and other copies are unknown/],
  [BOUND, { ...CONFINED, isGenerated: false }, /Its generation, earlier use and other copies are unknown/],
  [
    withVersion({ provenance: 'imported' }),
    CLONABLE,
    /generation is attested, but its earlier use and other/,
  ],
  [
    withVersion({ provenance: 'adopted' }),
    CONFINED,
    /generation is attested, but its earlier use is unproven/,
  ],
  [withVersion({ provenance: 'replicated' }), CLONABLE, /trusted to have kept no other copy/],
  [UNKNOWN_CUSTODY, CLONABLE, /not known to keep keys in hardware/],
  [UNKNOWN_CUSTODY, EXPIRED, /not known to keep keys in hardware/],
  [UNVERIFIED, CONFINED, /hsm: CKA_COPYABLE\./],
  [UNVERIFIED, CLONABLE, /hsm: CKA_EXTRACTABLE, CKA_COPYABLE\./],
  [{ reconciliation: [{ ...counted, countedSince: undefined }] }, CONFINED, /bypassing the broker/],
])('evidence leaves the doubts that it does not answer (%#)', (change, evidence, doubt) => {
  expect(assessAttested(change, evidence)).toMatchObject({
    verdict: 'unproven',
    unproven: [expect.stringMatching(doubt)],
  });
});

it('evidence that an HSM does not export the key removes the doubt about an unknown token', () => {
  expect(assessAttested(UNKNOWN_CUSTODY, CONFINED)).toMatchObject({ verdict: 'protected', unproven: [] });
});

it("evidence for one token's key pair removes no doubt about another token", () => {
  const { unproven } = assessAttested(
    {
      ...withVersion({ provenance: 'bound', replicas: [replica, { ...replica, serial: 't', sha256: 'bb' }] }),
      selfTests: ['s', 't'].map((serial) => ({ ...selfTest, serial, custody: 'unknown' })),
    },
    CONFINED,
  );
  expect(unproven).toEqual([
    expect.stringContaining('Its generation, earlier use and other copies are unknown'),
    'Token t is not known to keep keys in hardware.',
  ]);
});

it("a software token's doubt stays, even if the key came from an HSM", () => {
  expect(assessAttested({ ...BOUND, ...SOFTWARE }, CLONABLE)).toMatchObject({
    verdict: 'unproven',
    unproven: [
      expect.stringContaining('Its generation, earlier use and other copies are unknown'),
      expect.stringContaining('is a software token'),
    ],
  });
});

it('an expired chain is no concern', () => {
  expect(assessAttested({}, EXPIRED)).toMatchObject({ verdict: 'protected', concerns: [] });
});

it.each([
  ['its token generated it', {}, { ...CONFINED, isGenerated: false }],
  ['a software token generated it', SOFTWARE, CLONABLE],
  ['a software token has held it', { ...BOUND, ...SOFTWARE }, CONFINED],
  ['never extractable', {}, { ...CONFINED, isExportable: true }],
  ['never extractable', {}, { ...EXPIRED, isExportable: true }],
  ['in wrapped form', withVersion({ provenance: 'replicated' }), CONFINED],
  ['in wrapped form', withVersion({ provenance: 'imported' }), CONFINED],
  [
    'serial number 00000008',
    withReplica({ serial: '00000008' }),
    { ...CONFINED, format: 'yubihsm', deviceSerial: '7' },
  ],
])('evidence that contradicts the record is a concern: %s', (text, change, evidence) => {
  expect(assessAttested(change, evidence)).toMatchObject({
    verdict: 'concerns',
    concerns: [{ text: expect.stringContaining(text) }],
  });
});
