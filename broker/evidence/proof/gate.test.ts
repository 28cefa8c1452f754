// @module-tag heavy
// @module-tag isolated

/** The gate against a forger who has the signing key and the log key, as a holder of the PIN has. */

import { constants, generateKeyPairSync, getFips, hash, sign } from 'node:crypto';
import { Readable } from 'node:stream';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { SCHEMES, SIGNATURE_ALGORITHMS } from '../../../hsm-adapters/algorithms.ts';
import { jwsVoter, passkeyVoter, sshVoter } from '../../../test/fakes/bundle-voters.ts';
import { citeVotes, forgeProof } from '../../../test/fakes/forged-proof.ts';
import { approvalDocument, approvalId } from '../../approvals/request/approval-request.ts';
import { formatVerifierKey, verifierKeyFromSpki } from '../../audit/tlog/note.ts';
import { ByteSource } from '../../client/envelope/byte-source.ts';
import { ecdsaToDer, FACTS } from '../../keys/algorithms.ts';
import { describeSignature } from '../../keyuse/operations/signature-check.ts';
import { checkRelease, GateRefusal } from './gate.ts';
import { parseTrust } from './trust-file.ts';

vi.mock('../../approvals/request/approval-request.ts', { spy: true });
vi.mock('node:crypto', async (original) => ({ ...(await original()), getFips: vi.fn(() => 0) }));
afterEach(() => {
  vi.mocked(approvalId).mockReset();
  vi.mocked(getFips).mockReset();
});

const ORIGIN = 'example.org/lastmile';
const CI = 'spiffe://example.org/ci';
const TIME = '2026-03-01T12:00:01.000Z';
const FILE = Buffer.from('the release');
const OTHER = Buffer.from('another file');
const sha256 = (bytes) => hash('sha256', bytes, 'base64url');
const pemOf = ({ publicKey }) => publicKey.export({ format: 'pem', type: 'spki' });

const logPair = generateKeyPairSync('ed25519');
const logOf = (origin) => ({
  key: verifierKeyFromSpki(origin, logPair.publicKey.export({ format: 'der', type: 'spki' })),
  sign: (text) => sign(null, Buffer.from(text), logPair.privateKey),
});
const VOTERS = { alice: sshVoter(), bob: jwsVoter() };

const pairs = new Map();
/** Returns key number `n` of the algorithm's type. */
function pairFor(algorithm, n = 0) {
  const { scheme, curve, set } = SCHEMES[algorithm];
  const rsa = ['rsa', { modulusLength: 2048 }];
  const types = { ecdsa: ['ec', { namedCurve: curve }], eddsa: ['ed25519'], 'ml-dsa': [`ml-dsa-${set}`] };
  const type = types[scheme] ?? rsa;
  return pairs.getOrInsertComputed(JSON.stringify([type, n]), () => generateKeyPairSync(...type));
}

function signWith(algorithm, file, { privateKey } = pairFor(algorithm), options = {}) {
  const { scheme, hash: name = null } = SCHEMES[algorithm];
  const pss = { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: constants.RSA_PSS_SALTLEN_DIGEST };
  const usual = scheme === 'pss' ? pss : { dsaEncoding: 'ieee-p1363' };
  return sign(name, file, { key: privateKey, ...usual, ...options });
}

const digestFor = (algorithm, file) => hash(SCHEMES[algorithm].hash ?? 'sha256', file, 'buffer');
const listOf = (digest) => `${digest.toString('hex')}  app.tar\n`;
const asMessage = (file) => ({ kind: 'message', bytes: file.length, sha256: sha256(file) });

function asDigest(digest) {
  return {
    kind: 'digest',
    bytes: digest.length,
    sha256: digest.length === 32 ? digest.toString('base64url') : sha256(digest),
  };
}

/** For each kind of content: what the request says of a file, and what the use's entry says of it. */
const CONTENTS = {
  message: (file) => ({ content: { ...asMessage(file), text: String(file) }, input: asMessage(file) }),
  attached: (file) => ({ content: { ...asMessage(file), kind: 'attached' }, input: asMessage(file) }),
  manifest(file, algorithm) {
    const digest = digestFor(algorithm, file);
    const manifest = listOf(digest);
    const content = { kind: 'manifest', files: 1, bytes: manifest.length, sha256: sha256(manifest) };
    return { content, manifest, input: asDigest(digest), quorum: { covers: 'manifest' } };
  },
  'not-shown'(file, algorithm) {
    const digest = digestFor(algorithm, file);
    const content = { kind: 'not-shown', bytes: digest.length, sha256: sha256(digest) };
    return { content, input: asDigest(digest), quorum: { blind: true } };
  },
};

function requestFor(algorithm, content, more = {}) {
  return {
    v: 1,
    origin: ORIGIN,
    requester: CI,
    operation: 'sign',
    key: 'release/files',
    version: 0,
    algorithm,
    rule: 'releases',
    content,
    authority: sha256(''),
    uses: 1,
    nonce: 'n',
    notBefore: '2026-03-01T12:00:00Z',
    notAfter: '2026-03-01T13:00:00Z',
    ...more,
  };
}

/**
 * Builds a consistent release in which both approvers voted for `approved`, and returns the gate's verdict. Each option
 * gives it one flaw. `entries` edits the entries before they get receipts, `proof` afterwards.
 */
async function gate(algorithm, flaws = {}) {
  const { kind = 'attached', file = FILE, approved = file, voters = VOTERS, claims = [] } = flaws;
  const { signature = signWith(algorithm, file), logged = signature } = flaws;
  const { content, manifest, input, quorum } = CONTENTS[kind](approved, algorithm);
  const act = requestFor(algorithm, content, flaws.request);
  const common = {
    v: 1,
    time: TIME,
    decision: 'allow',
    performed: 'yes',
    subject: act.requester,
    key: act.key,
    rule: act.rule,
  };
  const vote = async ([approver, voter], i) => {
    const signed = flaws.votedFor?.[approver] ?? act;
    const detail = {
      act: signed,
      approver,
      key: voter.key,
      signature: await voter.sign(approvalDocument(signed)),
    };
    return { ...common, leaf: 2 + i, kind: 'approval', operation: 'Approvals.Approve', detail };
  };
  const at = Date.parse(TIME);
  const approval = {
    id: approvalId(approvalDocument(act)),
    use: 1,
    opened: 1,
    at,
    policy: 'sha256:0',
    rule: act.rule,
    authority: act.authority,
    content: act.content.sha256,
  };
  const entries = {
    format: 'lastmile-proof-v1',
    manifest,
    request: {
      ...common,
      leaf: 1,
      kind: 'approval',
      operation: 'Approvals.Open',
      detail: { act, approvals: 2 },
    },
    votes: await Promise.all(Object.entries(voters).map(vote)),
    use: {
      ...common,
      leaf: 4,
      kind: 'key-use',
      operation: act.operation,
      algorithm: act.algorithm,
      policy: approval.policy,
      input,
      output: describeSignature(algorithm, logged),
      inputs: {
        at,
        bytes: input.bytes,
        content: input.kind,
        evidence: ['x509-svid'],
        issued: at,
        peer: '127.0.0.1',
        approval,
      },
    },
  };
  citeVotes(entries);
  flaws.entries?.(entries);
  const proof = await forgeProof(entries, logOf(ORIGIN));
  await flaws.proof?.(proof, entries);
  const trust = {
    version: 1,
    key: 'release/files',
    operation: 'sign',
    publicKeys: [pairFor(algorithm), ...(flaws.alsoTrusted ?? [])].map(pemOf),
    logKeys: (flaws.logs ?? [ORIGIN]).map((origin) => formatVerifierKey(logOf(origin).key)),
    rules: [
      { id: 'releases', workloads: [CI], quorum: { approvals: 2, of: 'release', within: '1h', ...quorum } },
    ],
    groups: { release: ['alice', 'bob'] },
    approvers: Object.entries({ ...VOTERS, ...flaws.enrolled }).map(([id, { key }]) => ({ id, keys: [key] })),
  };
  const given = flaws.by && { hash: flaws.by, digest: hash(flaws.by, file, 'buffer') };
  const release = { file: given ?? new ByteSource(Readable.from([file])), signature, proof, claims };
  try {
    await checkRelease(release, parseTrust(Buffer.from(JSON.stringify(trust)), 'trust.yaml'));
    return 'approved';
  } catch (error) {
    if (error instanceof GateRefusal) return error.message;
    throw error;
  }
}

const NOT_SIGNED = /^the signature is not a valid/;

describe.each(SIGNATURE_ALGORITHMS)('with %s', (algorithm) => {
  const { scheme, hash: isHashed } = SCHEMES[algorithm];
  const kinds = Object.keys(CONTENTS).filter((kind) => isHashed || kind !== 'not-shown');

  it.each(kinds)('passes only the file that a request of the kind %s names', async (kind) => {
    expect(await gate(algorithm, { kind })).toBe('approved');
    expect(await gate(algorithm, { kind, file: OTHER, approved: FILE })).toContain('for other content');
  });

  it('needs a signature of this file by a trusted key', async () => {
    const untrusted = signWith(algorithm, FILE, pairFor(algorithm, 1));
    expect(await gate(algorithm, { signature: untrusted, alsoTrusted: [pairFor(algorithm, 1)] })).toBe(
      'approved',
    );
    expect(await gate(algorithm, { signature: untrusted })).toMatch(NOT_SIGNED);
    expect(await gate(algorithm, { signature: signWith(algorithm, OTHER) })).toMatch(NOT_SIGNED);
    expect(await gate(algorithm, { signature: Buffer.alloc(0), logged: untrusted })).toMatch(NOT_SIGNED);
  });

  it("refuses a trusted key's signature under any other algorithm", async () => {
    for (const other of SIGNATURE_ALGORITHMS.filter((one) => one !== algorithm)) {
      const flaws = {
        signature: signWith(other, FILE),
        logged: signWith(algorithm, FILE),
        alsoTrusted: [pairFor(other)],
      };
      expect(await gate(algorithm, flaws), other).toMatch(NOT_SIGNED);
    }
  });

  it('needs the receipt of this very signature', async () => {
    expect(await gate(algorithm, { logged: signWith(algorithm, OTHER) })).toContain('for another signature');
  });

  if (scheme === 'ecdsa') {
    it('passes a signature in DER', async () => {
      const logged = signWith(algorithm, FILE);
      expect(await gate(algorithm, { signature: ecdsaToDer(logged), logged })).toBe('approved');
    });
  }

  if (scheme === 'pss') {
    it('refuses a salt of another length', async () => {
      const signature = signWith(algorithm, FILE, pairFor(algorithm), { saltLength: 0 });
      expect(await gate(algorithm, { signature })).toMatch(NOT_SIGNED);
    });
  }

  if (!isHashed) {
    it('refuses a file whose start alone is signed and approved', async () => {
      const approved = Buffer.alloc(2 ** 20 + 1);
      const flaws = {
        approved,
        file: Buffer.concat([approved, OTHER]),
        signature: signWith(algorithm, approved),
      };
      expect(await gate(algorithm, flaws)).toMatch(NOT_SIGNED);
    });
  }
});

describe.each(SIGNATURE_ALGORITHMS)('given only a digest, with %s', (algorithm) => {
  const { hash: by, curve } = FACTS[algorithm];
  const byDigest = (flaws = {}) => gate(algorithm, { kind: 'manifest', by, ...flaws });
  const NEEDS_FILE = { exitCode: 2, message: expect.stringContaining(`${algorithm} needs the file itself`) };

  it.each(['sha256', 'sha384', 'sha512'].filter((one) => one !== by))(
    'asks for the file, not its %s',
    async (other) => {
      await expect(byDigest({ by: other })).rejects.toMatchObject(NEEDS_FILE);
    },
  );
  if (by === undefined) return;

  it.each(Object.keys(CONTENTS))('passes only a digest that a request of the kind %s names', async (kind) => {
    if (by !== 'sha256' && ['message', 'attached'].includes(kind)) {
      await expect(byDigest({ kind })).rejects.toMatchObject(NEEDS_FILE);
      return;
    }
    expect(await byDigest({ kind })).toBe('approved');
    expect(await byDigest({ kind, file: OTHER, approved: FILE })).toContain('for other content');
  });

  it('needs a signature of this digest by a trusted key', async () => {
    const untrusted = signWith(algorithm, FILE, pairFor(algorithm, 1));
    const alsoTrusted = [pairFor('Ed25519'), pairFor(algorithm, 1)];
    expect(await byDigest({ signature: untrusted, alsoTrusted })).toBe('approved');
    const outOfRange = [0, 0xff].map((byte) => Buffer.alloc(untrusted.length, byte));
    for (const signature of [untrusted, signWith(algorithm, OTHER), ...outOfRange]) {
      expect(await byDigest({ signature })).toMatch(NOT_SIGNED);
    }
    expect(await byDigest({ signature: Buffer.alloc(0), logged: untrusted })).toMatch(NOT_SIGNED);
  });
  if (curve === undefined) return;

  it('passes a high and a low s, raw and in DER', async () => {
    const logged = signWith(algorithm, FILE);
    const negated = curve.order - BigInt(`0x${logged.toString('hex', curve.bytes)}`);
    const other = Buffer.from(logged);
    other.write(negated.toString(16).padStart(2 * curve.bytes, '0'), curve.bytes, 'hex');
    for (const signature of [logged, other, ecdsaToDer(logged), ecdsaToDer(other)]) {
      expect(await byDigest({ signature, logged })).toBe('approved');
    }
  });

  it('asks for the file in FIPS mode', async () => {
    vi.mocked(getFips).mockReturnValue(1);
    await expect(byDigest()).rejects.toMatchObject(NEEDS_FILE);
  });
});

describe.each(['ES256', 'RS256', 'PS384', 'Ed25519', 'ML-DSA-65'])('with the family of %s', (algorithm) => {
  const passkey = { bob: passkeyVoter() };
  const otherList = listOf(digestFor(algorithm, OTHER));
  const named = (text) => ({ kind: 'manifest', files: 1, bytes: text.length, sha256: sha256(text) });
  const inUse = (members) => ({ entries: ({ use }) => Object.assign(use, members) });
  const inRecord = (members) => ({ entries: ({ use }) => Object.assign(use.inputs.approval, members) });
  const inProof = (members) => ({ proof: (proof) => Object.assign(proof, members) });
  const edited = (pick) => ({
    proof: (proof) => Object.assign(pick(proof), { entry: `${pick(proof).entry} ` }),
  });
  const fromSecondLog = (member) => ({
    logs: [ORIGIN, 'second'],
    proof: async (proof, entries) =>
      Object.assign(proof, { [member]: (await forgeProof(entries, logOf('second')))[member] }),
  });

  // biome-ignore format: one case on each line
  it.each([
    ['a changed use', edited(({ use }) => use), 'the receipt of the key use is invalid'],
    ['a changed request', edited(({ request }) => request), 'the receipt of the approval request is invalid'],
    ['a changed vote', edited(({ votes }) => votes[1]), 'the receipt of vote 2 is invalid'],
    ['an untrusted log', { logs: ['second'] }, 'no known key signed'],
    ['no votes', inProof({ votes: [] }), 'has no votes'],
    ['no request', inProof({ request: undefined }), 'has no approval request'],
    ['votes of another log', fromSecondLog('votes'), 'different audit logs'],
    ['a request of another log', fromSecondLog('request'), 'different audit logs'],
    ['a use that cites another request', inRecord({ opened: 0 }), 'does not cite'],
    ['a use that cites another ID', inRecord({ id: '0' }), 'for a different approval request'],
    ['a malformed request', { request: { more: 1 } }, "the proof's request is not a version 1"],
    ['a standing grant', { request: { content: { kind: 'any' } } }, 'name no content'],
    ['typed content with the digest of the file', { request: { content: { kind: 'shown', type: 'jwt', text: String(FILE), sha256: sha256(FILE) } } }, 'for other content'],
    ['another key', { request: { key: 'test/files' } }, 'the key `test/files`'],
    ['another operation', { request: { operation: 'mac' } }, 'the operation `mac`'],
    ['another deployment', { request: { origin: 'staging' } }, 'for the broker staging'],
    ['another rule', { request: { rule: 'tests' } }, 'the rule `tests`'],
    ['another requester', { request: { requester: `${CI}/tests` } }, 'for the requester'],
    ['a requester that is no SPIFFE ID', { request: { requester: 'ci' } }, 'for the requester'],
    ['an algorithm that does not sign', { request: { algorithm: 'HS256' } }, 'not a signature algorithm'],
    ['an unbound claim', { claims: [['ref', 'v1']] }, 'not bound to the claim `ref`'],
    ["another claim's value", { request: { bound: { ref: 'v0' } }, claims: [['ref', 'v1']] }, 'ref = v0, not v1'],
    ['no list', { kind: 'manifest', ...inProof({ manifest: undefined }) }, 'lacks the checksum list'],
    ['another list', { kind: 'manifest', file: OTHER, approved: FILE, ...inProof({ manifest: otherList }) }, 'not the one that the votes name'],
    ['an approved list that is malformed', { request: { content: named('x\n') }, ...inProof({ manifest: 'x\n' }) }, 'line 1 of the list'],
    ['an entry that is no key use', inUse({ kind: 'admin' }), 'not for a completed key use'],
    ['a denied use', inUse({ decision: 'deny' }), 'not for a completed key use'],
    ['a failed use', inUse({ performed: 'no' }), 'not for a completed key use'],
    ['a use days later', inUse({ time: '2026-03-05T12:00:00.000Z' }), 'validity period'],
    ['a use that omits a fact', inRecord({ authority: undefined }), 'does not record authority'],
    ['a malformed vote', { entries: ({ votes }) => delete votes[0].detail.key }, 'vote 1 is malformed'],
    ['too few votes', { voters: { alice: VOTERS.alice } }, '1 of 2 approvals'],
    ["the forger's own vote", { voters: { ...VOTERS, bob: jwsVoter() } }, 'a key that is not enrolled'],
    ['a vote with a wrong signature', { voters: { ...VOTERS, bob: { ...jwsVoter(), key: VOTERS.bob.key } } }, 'the vote of `bob` does not verify'],
    ['a passkey', { voters: { ...VOTERS, ...passkey }, enrolled: passkey }, 'voted with a passkey'],
  ])('refuses %s', async (_name, flaws, message) => {
    expect(await gate(algorithm, flaws)).toContain(message);
  });

  it.each([[['alice']], [['bob']], [['alice', 'bob']]])(
    'refuses votes of %j for another request with the same ID',
    async (names) => {
      vi.mocked(approvalId).mockReturnValue('0'.repeat(32));
      expect(await gate(algorithm)).toBe('approved');
      const honest = requestFor(algorithm, CONTENTS.attached(FILE).content);
      const votedFor = Object.fromEntries(names.map((name) => [name, honest]));
      expect(await gate(algorithm, { file: OTHER, votedFor })).toBe(
        `the vote of \`${names[0]}\` is for a different approval request with the same ID`,
      );
    },
  );
});

it('gives a verdict whatever type a member of an entry has', async () => {
  const pathsIn = (value, path) =>
    Object.entries(typeof value === 'object' ? value : {}).flatMap(([name, child]) => [
      [...path, name],
      ...pathsIn(child, [...path, name]),
    ]);
  let paths = [];
  await gate('Ed25519', {
    entries: ({ use, request, votes }) => (paths = pathsIn({ use, request, votes }, [])),
  });
  const members = paths.filter(
    (path) => path.at(-1) !== 'leaf' && path.length > (path[0] === 'votes' ? 2 : 1),
  );
  const optional = ['attested', 'callerContext', 'detail', 'request'].map((name) => ['use', name]);
  expect(members.length).toBeGreaterThan(100);
  for (const path of [...members, ...optional]) {
    for (const value of [null, { toString: 1, onBehalfOf: 1, evidence: [null] }, '\ud800']) {
      const entries = (all) => {
        Object.assign(all, structuredClone(all));
        path.slice(0, -1).reduce((parent, name) => parent[name], all)[path.at(-1)] = value;
      };
      await expect
        .soft(gate('Ed25519', { entries }), `${path} ${JSON.stringify(value)}`)
        .resolves.toBeTypeOf('string');
    }
  }
});
