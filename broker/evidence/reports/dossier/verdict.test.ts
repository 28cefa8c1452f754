import { generateKeyPairSync } from 'node:crypto';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { runsOf } from '../../../../test/fakes/runner/property-runs.ts';
import { publicKeySha256 } from '../../../common/crypto/public-key-digest.ts';
import { readKeyProofs } from './key-proofs.ts';
import { attestationVerdict } from './verdict.ts';

const PUBLIC_KEYS = Array.from({ length: 3 }, () => generateKeyPairSync('ed25519').publicKey);
const DIGESTS = PUBLIC_KEYS.map(publicKeySha256);
const CONFINED = { format: 'marvell', isGenerated: true, isExportable: false, outOfDate: undefined };
const CLONABLE = { ...CONFINED, format: 'luna', isExportable: undefined };
const STATEMENTS = [
  CONFINED,
  CLONABLE,
  { ...CONFINED, format: 'yubihsm', deviceSerial: '7' },
  { ...CONFINED, isExportable: true },
  { ...CONFINED, isGenerated: false },
  { ...CONFINED, outOfDate: 'its chain expired on 2025-11-16' },
];

const selfTest = (
  version,
  token,
  { custody = 'hardware', isPassed = true, sha256 = DIGESTS[version - 1] } = {},
) => ({
  kind: 'key-proof',
  operation: 'prove',
  decision: isPassed ? 'allow' : 'deny',
  version,
  detail: { token, custody, ...(isPassed && { publicKeySha256: sha256 }) },
});
const creation = (version, provenance) => ({
  kind: 'method',
  operation: ['imported', 'bound'].includes(provenance) ? 'Admin.ImportKey' : 'Admin.CreateKey',
  decision: 'allow',
  performed: 'yes',
  detail: { settings: { version }, source: { imported: 'wrapped', bound: 'label' }[provenance] },
});
const logOf = (drafts) =>
  drafts.map((draft, leaf) => ({ ...draft, key: 'k', leaf, time: new Date(leaf * 1000).toISOString() }));
const causesIn = ({ versions }) => versions.map(({ causes }) => causes.map(({ kind }) => kind).sort());
const outcome = ({ isComplete, versions }) => ({
  isComplete,
  versions: versions.map(({ version, isAttested, causes }) => [
    version,
    isAttested,
    causes.map(({ text }) => text).sort(),
  ]),
});

const versionStory = fc.record({
  provenance: fc.constantFrom('created', 'replicated', 'imported', 'bound'),
  isLost: fc.constantFrom(false, false, false, true),
  laterTests: fc.array(
    fc.record({
      token: fc.constantFrom('7', '7', '8'),
      custody: fc.constantFrom('hardware', 'hardware', 'hardware', 'unknown', 'software'),
      isPassed: fc.boolean(),
    }),
    { maxLength: 3 },
  ),
  statements: fc.array(fc.constantFrom(...STATEMENTS), { maxLength: 2 }),
});

/** Returns the log, the catalog and the evidence. A lost version is in the log, but a restore took it from the catalog. */
async function keyWith(stories) {
  const drafts = [];
  const versions = [];
  for (const [i, { provenance, isLost, laterTests }] of stories.entries()) {
    const version = i + 1;
    const first = provenance === 'replicated' ? ['7', '8'] : ['7'];
    drafts.push(...first.map((token) => selfTest(version, token)), creation(version, provenance));
    drafts.push(...laterTests.map(({ token, ...test }) => selfTest(version, token, test)));
    const serials = new Set([...first, ...laterTests.filter((one) => one.isPassed).map((one) => one.token)]);
    const publicKeyPem = PUBLIC_KEYS[i].export({ type: 'spki', format: 'pem' });
    if (!isLost)
      versions.push({
        version,
        provenance,
        replicas: [...serials].map((serial) => ({ serial, publicKeyPem })),
      });
  }
  const entries = logOf(drafts);
  const proofs = entries.filter(({ kind }) => kind === 'key-proof').map((entry) => ({ entry }));
  const log = { page: async () => ({ entries: proofs }) };
  const facts = { key: 'k', versions, ...(await readKeyProofs([{ log }], 'k')) };
  const evidence = stories.flatMap(({ statements }, i) =>
    statements.map((one) => ({ ...one, publicKeySha256: DIGESTS[i] })),
  );
  return { entries, facts, evidence };
}

const stories = fc.array(versionStory, { minLength: 1, maxLength: 3 });
const RUNS = { seed: 125, numRuns: runsOf(5000) };

it('a dossier and its offline check give the same verdicts and causes', async () => {
  const seen = new Set();
  const agrees = async (story) => {
    const { entries, facts, evidence } = await keyWith(story);
    const offline = attestationVerdict(entries, evidence);
    expect(outcome(attestationVerdict(entries, evidence, facts))).toEqual(outcome(offline));
    for (const kinds of causesIn(offline)) seen.add(kinds.length > 1 ? 'several' : (kinds[0] ?? 'attested'));
  };
  await fc.assert(fc.property(stories, agrees), RUNS);
  expect([...seen].sort().join(' ')).toBe(
    'attested exportable no-evidence not-generated other-device out-of-date several software wrapped',
  );
});

it('with receipts missing, a dossier attests no version that the offline check or the whole log does not', async () => {
  const isNoMoreLenient = async (story, isKept) => {
    const { entries, facts, evidence } = await keyWith(story.map((one) => ({ ...one, isLost: false })));
    const kept = entries.filter((_, i) => isKept[i]);
    const attested = (...input) =>
      attestationVerdict(...input).versions.flatMap(({ version, isAttested }) => (isAttested ? version : []));
    const inDossier = expect.arrayContaining(attested(kept, evidence, facts));
    expect(attested(kept, evidence)).toEqual(inDossier);
    expect(attested(entries, evidence)).toEqual(inDossier);
  };
  const mask = fc.array(fc.boolean(), { minLength: 18, maxLength: 18 });
  await fc.assert(fc.property(stories, mask, isNoMoreLenient), RUNS);
});

it.each([
  ['a key on one HSM', CONFINED, [selfTest(1, 'a'), creation(1, 'created')], [[]]],
  [
    'an HSM seen as a second token later',
    CONFINED,
    [selfTest(1, 'a'), creation(1, 'created'), selfTest(1, 'b')],
    [[]],
  ],
  [
    'a replicated key',
    CONFINED,
    [selfTest(1, 'a'), selfTest(1, 'b'), creation(1, 'replicated')],
    [['wrapped']],
  ],
  ['a wrapped import', CONFINED, [selfTest(1, 'a'), creation(1, 'imported')], [['wrapped']]],
  [
    'a failed test on a software token',
    CLONABLE,
    [selfTest(1, 'a'), selfTest(1, 'a', { custody: 'software', isPassed: false }), selfTest(1, 'a')],
    [['software']],
  ],
  [
    'a key that an earlier version had on a software token',
    CLONABLE,
    [selfTest(1, 'a', { custody: 'software' }), selfTest(2, 'b', { sha256: DIGESTS[0] })],
    [['software'], ['software']],
  ],
  ['a missing version number', CLONABLE, [selfTest(2, 'a', { sha256: DIGESTS[0] })], [['no-public-key'], []]],
])('names the causes for %s', (_, statement, drafts, causes) => {
  const evidence = [{ ...statement, publicKeySha256: DIGESTS[0] }];
  expect(causesIn(attestationVerdict(logOf(drafts), evidence))).toEqual(causes);
});
