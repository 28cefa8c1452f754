// @module-tag isolated
/** The proofs of a release share their checks. No file may pass because of the files before it. */

import { generateKeyPairSync, hash, sign } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, describe, expect, it, vi } from 'vitest';
import { MAX_APPROVERS } from '../../../policy/schema/quorum-schema.ts';
import { jwsVoter, sshVoter } from '../../../test/fakes/bundle-voters.ts';
import { typeIn } from '../../../test/fakes/commands/terminal.ts';
import { citeVotes, describeUse, forgeProof, openProof } from '../../../test/fakes/forged-proof.ts';
import { approvalDocument, approvalId } from '../../approvals/request/approval-request.ts';
import { bindClaims, claimSetsOf } from '../../approvals/request/verified-claims.ts';
import { verifyVote } from '../../approvals/signatures/vote-signature.ts';
import { formatKeyList } from '../../audit/tlog/key-list.ts';
import { formatNote, formatVerifierKey, verifierKeyFromSpki } from '../../audit/tlog/note.ts';
import { signedHeadOf } from '../../audit/tlog/tlog-proof.ts';
import { nameProblem } from '../../evidence/proof/intended-file.ts';
import { listedNamesFor } from '../../evidence/proof/listed-names.ts';

vi.mock('../../approvals/signatures/vote-signature.ts', { spy: true });
vi.mock('../../audit/tlog/tlog-proof.ts', { spy: true });

const ORIGIN = 'example.org/lastmile';
const CI = 'spiffe://example.org/ci';
const KEY = 'release/files';
const TIME = '2026-03-01T12:00:01.000Z';
const NAMES = ['a', 'b', 'c', 'd'];
const VOTERS = { alice: sshVoter(), bob: jwsVoter() };
const sha256 = (bytes) => hash('sha256', bytes, 'base64url');
const listOf = (contents) => contents.map((one, i) => `${hash('sha256', one)}  ${NAMES[i]}\n`).join('');
const textOf = (proof) => `${JSON.stringify(proof, undefined, 2)}\n`;

const cwd = mkdtempSync(join(tmpdir(), 'whole-release-'));
afterAll(() => rmSync(cwd, { recursive: true }));
mkdirSync(join(cwd, 'dist'));

const pair = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const signatureOf = (content) =>
  sign('sha256', Buffer.from(content), { key: pair.privateKey, dsaEncoding: 'ieee-p1363' });
const logPair = generateKeyPairSync('ed25519');
const log = {
  key: verifierKeyFromSpki(ORIGIN, logPair.publicKey.export({ format: 'der', type: 'spki' })),
  sign: (text) => sign(null, Buffer.from(text), logPair.privateKey),
};
const quorum = { approvals: 2, of: 'release', within: '1h', covers: 'manifest' };
writeFileSync(
  join(cwd, 'trust.yaml'),
  JSON.stringify({
    version: 1,
    key: KEY,
    operation: 'sign',
    publicKeys: [pair.publicKey.export({ format: 'pem', type: 'spki' })],
    logKeys: [formatVerifierKey(log.key)],
    rules: [{ id: 'releases', workloads: [CI], quorum }],
    groups: { release: ['alice', 'bob'] },
    approvers: Object.entries(VOTERS).map(([id, { key }]) => ({ id, keys: [key] })),
  }),
);

function requestFor(manifest) {
  return {
    ...{ v: 1, origin: ORIGIN, requester: CI, operation: 'sign', key: KEY, version: 0, algorithm: 'ES256' },
    ...{ rule: 'releases', authority: sha256(''), uses: NAMES.length, nonce: 'n' },
    content: { kind: 'manifest', files: NAMES.length, bytes: manifest.length, sha256: sha256(manifest) },
    notBefore: '2026-03-01T12:00:00Z',
    notAfter: '2026-03-01T13:00:00Z',
  };
}

/** Each file's content is its name, and one checkpoint covers all the entries. */
async function genuineRelease(claims?: object) {
  const manifest = listOf(NAMES);
  const attested = claims && { evidence: [{ kind: 'oidc', issuer: 'github', sub: 'job', claims }] };
  const bound = claims && bindClaims(Object.keys(claims), claimSetsOf(attested)).bound;
  const act = { ...requestFor(manifest), ...(bound && { bound }) };
  const common = {
    v: 1,
    time: TIME,
    decision: 'allow',
    performed: 'yes',
    subject: CI,
    key: KEY,
    rule: act.rule,
  };
  const approvalEntry = (leaf, operation, detail) => ({
    ...common,
    leaf,
    kind: 'approval',
    operation,
    detail,
  });
  const request = approvalEntry(1, 'Approvals.Open', { act, approvals: 2 });
  const votes = [];
  for (const [approver, voter] of Object.entries(VOTERS)) {
    const signature = await voter.sign(approvalDocument(act));
    votes.push(
      approvalEntry(2 + votes.length, 'Approvals.Approve', { act, approver, key: voter.key, signature }),
    );
  }
  const signatures = NAMES.map(signatureOf);
  const uses = NAMES.map((name, i) => {
    const at = Date.parse(TIME);
    const policy = 'sha256:0';
    const approval = {
      ...{ id: approvalId(approvalDocument(act)), use: i + 1, opened: 1, at, policy, rule: act.rule },
      ...{ authority: act.authority, content: act.content.sha256 },
    };
    const inputs = {
      at,
      bytes: 32,
      content: 'digest',
      evidence: ['x509-svid'],
      issued: at,
      peer: '::1',
      approval,
    };
    const use = {
      ...common,
      leaf: 4 + i,
      kind: 'key-use',
      operation: 'sign',
      algorithm: 'ES256',
      policy,
      inputs,
      ...(attested && { attested }),
    };
    describeUse({ use }, name, signatures[i]);
    citeVotes({ use, votes });
    return use;
  });
  const all = await forgeProof({ use: uses[0], request, votes: [...votes, ...uses] }, log);
  const approval = { request: all.request, votes: all.votes.slice(0, 2), manifest };
  return NAMES.map((content, i) => ({
    content,
    signature: signatures[i],
    proof: textOf({ format: 'lastmile-proof-v1', use: all.votes[2 + i], ...approval }),
  }));
}
const GENUINE = await genuineRelease();

const verify = (...args) => typeIn(cwd, ['verify', KEY, '--trust', 'trust.yaml', ...args], '', {});

function verifyRelease(files) {
  for (const [i, { content, signature, proof }] of files.entries()) {
    const path = join(cwd, 'dist', NAMES[i]);
    writeFileSync(path, content);
    writeFileSync(`${path}.sig`, signature);
    writeFileSync(`${path}.proof`, proof);
  }
  return verify('--release', 'dist');
}

describe('a file that is not checked as a whole release', () => {
  const save = (path, { content, signature, proof }) => {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), content);
    writeFileSync(join(cwd, `${path}.sig`), signature);
    writeFileSync(join(cwd, `${path}.proof`), proof);
  };

  it('passes under its listed name only', async () => {
    for (const name of ['a', 'b', 'unlisted']) save(`renamed/${name}`, GENUINE[0]);
    const refused = { code: 4, err: expect.stringContaining('its content is listed as `a`') };
    expect(await verify('renamed/a')).toMatchObject({ code: 0 });
    expect(await verify('renamed/b')).toMatchObject(refused);
    expect(await verify('renamed/unlisted')).toMatchObject(refused);
    expect(await verify('renamed/a', 'renamed/b')).toMatchObject(refused);
  });

  it('has no name on standard input', async () => {
    save('piped', GENUINE[0]);
    const words = `verify ${KEY} --trust trust.yaml --signature piped.sig --proof piped.proof`.split(' ');
    expect(await typeIn(cwd, words, 'a', {})).toMatchObject({ code: 0 });
  });

  it.each([
    ['download/app', ['dist/app', 'dist/other'], ['dist/app']],
    ['download/app', ['app', 'debug/app'], ['app']],
    ['download/debug/app', ['app', './debug/app'], ['./debug/app']],
    ['app', ['release/app', 'debug/app'], ['release/app', 'debug/app']],
    ['dist/app', ['dist\\app'], ['dist\\app']],
    ['app', ['debug-app'], []],
  ])('compares %s, in a list of %j, with %j', (path, listed, meant) => {
    expect(listedNamesFor(path, listed)).toEqual(meant);
  });

  it('is refused if its path could stand for other listed content too', () => {
    const approved = { manifest: { names: ['release/app', 'debug/app'] }, names: ['debug/app'] } as never;
    expect(nameProblem(approved, 'app')).toContain('could also stand for `release/app`');
    expect(nameProblem(approved, 'debug/app')).toBeUndefined();
  });
});

describe('a release whose votes bind a tag', async () => {
  const claims = { ref: 'refs/tags/v1', repository: 'acme/app' };
  const trust = JSON.parse(readFileSync(join(cwd, 'trust.yaml'), 'utf8'));
  trust.rules[0].quorum.bind = Object.keys(claims);
  writeFileSync(join(cwd, 'bound.yaml'), JSON.stringify(trust));
  mkdirSync(join(cwd, 'v1'));
  for (const { content, signature, proof } of await genuineRelease(claims)) {
    writeFileSync(join(cwd, 'v1', content), content);
    writeFileSync(join(cwd, 'v1', `${content}.sig`), signature);
    writeFileSync(join(cwd, 'v1', `${content}.proof`), proof);
  }

  it.each([
    'v1/a',
    'v1/a v1/b',
    '--release v1',
    `--by-digest ${hash('sha256', 'a')} --signature v1/a.sig --proof v1/a.proof`,
  ])('passes `%s` only for a gate that expects it, or any release', async (words) => {
    const gate = (more) => typeIn(cwd, `verify ${KEY} --trust bound.yaml ${words}${more}`.split(' '), '', {});
    const unnamed = { code: 2, out: '', err: expect.stringContaining('--claim NAME=VALUE for ref,') };
    expect(await gate('')).toMatchObject(unnamed);
    expect(await gate(' --claim repository=acme/app')).toMatchObject(unnamed);
    expect(await gate(' --claim ref=refs/tags/v2')).toMatchObject({ code: 4 });
    expect(await gate(' --claim ref=refs/tags/v1')).toMatchObject({ code: 0 });
    expect(await gate(' --any-release')).toMatchObject({ code: 0 });
  });
});

const edited = (edit) => (file) => {
  const proof = JSON.parse(file.proof);
  edit(proof);
  return { ...file, proof: textOf(proof) };
};
/** As the holder of the PIN, who gets valid receipts and signatures. */
const forged = (edit) => async (file, at) => {
  const entries = openProof(file.proof);
  const changed = edit(entries, at);
  citeVotes(entries);
  return { ...file, ...changed, proof: textOf(await forgeProof(entries, log)) };
};
const later = (text) => text.replace('12:00:01', '12:00:02');

function handover() {
  const spki = generateKeyPairSync('ed25519').publicKey.export({ format: 'der', type: 'spki' });
  const [key, old] = [verifierKeyFromSpki(ORIGIN, spki), log.key].map(formatVerifierKey);
  const text = formatKeyList({ treeSize: 1, rootHash: Buffer.alloc(32), key, retired: [old] });
  return Buffer.from(formatNote({ text, signatures: [{ ...log.key, signature: log.sign(text) }] }));
}

function withMalware(entries, at) {
  const signature = signatureOf('malware');
  describeUse(entries, 'malware', signature);
  entries.manifest = listOf(NAMES.with(at, 'malware'));
  return { content: 'malware', signature };
}

const FLAWS = {
  'other content': [(file) => ({ ...file, content: 'malware' }), 'not a valid ES256 signature'],
  'a second signature': [(file) => ({ ...file, signature: signatureOf(file.content) }), 'another signature'],
  "its neighbour's proof": [
    (file, at) => ({ ...file, proof: GENUINE.at(at - 1).proof }),
    'another signature',
  ],
  'an edited use': [edited(({ use }) => (use.entry = later(use.entry))), 'not at that index'],
  'an edited request': [edited(({ request }) => (request.entry = later(request.entry))), 'not at that index'],
  'an edited vote': [edited(({ votes: [, vote] }) => (vote.entry = later(vote.entry))), 'not at that index'],
  'a lost vote': [edited(({ votes }) => votes.pop()), 'differ from those supplied'],
  'an edited list': [
    edited((proof) => (proof.manifest = proof.manifest.replace(' a', ' z'))),
    'is not the one',
  ],
  'an edited checkpoint': [
    edited(({ use }) => (use.receipt = use.receipt.replace('\n8\n', '\n9\n'))),
    'is wrong',
  ],
  'a receipt that retires the log key': [
    edited(({ use }) => (use.receipt = use.receipt.replace('\n', `\nextra ${handover().toBase64()}\n`))),
    'no known key',
  ],
  'a forged list': [forged(withMalware), 'is not the one'],
  'votes that sign another list': [
    forged((entries, at) => {
      const file = withMalware(entries, at);
      const act = requestFor(entries.manifest);
      for (const { detail } of [entries.request, ...entries.votes]) detail.act = act;
      Object.assign(entries.use.inputs.approval, {
        id: approvalId(approvalDocument(act)),
        content: act.content.sha256,
      });
      return file;
    }),
    'the vote of `alice`',
  ],
  "a vote under a stranger's key": [
    forged(({ votes }) => {
      votes[1].detail.key = jwsVoter().key;
    }),
    'not verify',
  ],
  "another file's use number": [
    forged(({ use }, at) => {
      use.inputs.approval.use = ((at + 1) % NAMES.length) + 1;
    }),
    'differs in: content',
  ],
};

it('verifies each vote and the checkpoint once for a whole release', async () => {
  vi.mocked(verifyVote).mockClear();
  vi.mocked(signedHeadOf).mockClear();
  expect(await verifyRelease(GENUINE)).toMatchObject({ code: 0, out: expect.stringContaining('4 files') });
  expect(verifyVote).toHaveBeenCalledTimes(2);
  expect(signedHeadOf).toHaveBeenCalledOnce();
});

describe.each(NAMES.map((name, at) => [name, at]))('with a flaw in the file %s', (name, at) => {
  it.each(Object.entries(FLAWS))('refuses only that file for %s', async (_flaw, [spoil, problem]) => {
    const { code, err } = await verifyRelease(GENUINE.with(at, await spoil(GENUINE[at], at)));
    expect(code).toBe(4);
    expect(err.match(/dist\/\w: .*/g)).toEqual([expect.stringMatching(`^dist/${name}: .*${problem}`)]);
  });

  it('refuses a proof that has too many items only with its approval', async () => {
    const proof = GENUINE[at].proof.replace('{', `{${'"use": 0,'.repeat(4 * MAX_APPROVERS - 10)}`);
    expect(await verifyRelease(GENUINE.with(at, { ...GENUINE[at], proof }))).toMatchObject({ code: 2 });
  });

  it('refuses a proof that repeats the approval after a complete object', async () => {
    const proof = GENUINE[at].proof.replace(',\n  "request"', '}$&');
    expect(await verifyRelease(GENUINE.with(at, { ...GENUINE[at], proof }))).toMatchObject({ code: 2 });
  });

  it('judges a proof with a flipped bit as it does alone', async () => {
    const codes = new Set();
    for (let seed = 0; seed < 12; seed++) {
      const random = hash('sha256', `${name} ${seed}`, 'buffer');
      const proof = Buffer.from(GENUINE[at].proof);
      proof[random.readUInt32BE() % proof.length] ^= 1 << (random[4] % 8);
      const { code } = await verifyRelease(GENUINE.with(at, { ...GENUINE[at], proof }));
      expect(code, `seed ${seed}`).toBe((await verify(`dist/${name}`)).code);
      codes.add(code);
    }
    expect(codes).toContain(4);
  });
});
