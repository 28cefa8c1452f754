import { execSync } from 'node:child_process';
import { generateKeyPairSync, hash, sign } from 'node:crypto';
import { appendFileSync, copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { parse, stringify } from 'yaml';
import { approvalDocument, approvalId } from '../../../broker/approvals/request/approval-request.ts';
import { formatVerifierKey, verifierKeyFromSpki } from '../../../broker/audit/tlog/note.ts';
import { proofOf, proofOfSignature } from '../../../broker/cli/proof/fetch-proof.ts';
import { jwsVoter, passkeyVoter, sshVoter } from '../../fakes/bundle-voters.ts';
import { expectRefusals } from '../../fakes/commands/forgeries.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { citeVotes, describeUse, forgeProof, openProof } from '../../fakes/forged-proof.ts';
import { operator, PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { approver, startTreasury, type Treasury } from './treasury.ts';

const KEY = 'release/files';
const HEX = hash('sha256', 'the release');
const BY_DIGEST = `verify ${KEY} --trust trust.yaml --signature app.tar.sig --proof app.tar.proof --by-digest`;
const WAIT = '--wait-for-approval 4m --as payments';
const ONE = 'approvals: 1, of: treasury';
/** Each key's algorithm and quorum. Its rule has the same name. */
const KEYS = {
  files: ['ES256', 'approvals: 2, of: treasury, covers: manifest'],
  es384: ['ES384', `${ONE}, covers: manifest`],
  ed25519: ['Ed25519', ONE],
  ps256: ['PS256', ONE],
  blind: ['RS512', `${ONE}, blind: true`],
  either: ['ES256', 'wait: 1s, any: [{ approvals: 2, of: treasury }, { approvals: 1, of: ciso }]'],
  hotfix: ['ES256', ONE],
  grant: ['ES256', `${ONE}, covers: rule`],
  emergency: ['ES256', `${ONE}, emergency: true`],
};

let treasury: Treasury;
let guide: Guide;

const path = (name) => join(treasury.instance.directory, name);
const read = (name) => readFileSync(path(name), 'utf8');
const save = (name, content) => writeFileSync(path(name), content);
const run = (line) => typeIn(path('.'), line.split(' '), '', { LASTMILE_INSTANCE: path('.') });
const trustCommand = (name) =>
  `policy trust policy.yaml --key release/${name} --public-key ${name}.pem --verifier-key @log.vkey`;

async function succeeds(line) {
  const ended = await run(line);
  expect(ended.code, ended.err).toBe(0);
  return ended;
}

async function approved<T>(signing: Promise<T>, ...voters: string[]): Promise<T> {
  const vote = async () => {
    await using bob = await approver(treasury.instance, 'bob');
    const open = async () =>
      (await bob.approvals('List', {})).approvals.find(({ state }) => state === 'open');
    const { id, act } = await vi.waitUntil(open, { timeout: 120_000, interval: 200 });
    const { text } = JSON.parse((await succeeds(`approvals show ${id} --json --as bob`)).out);
    const { kind } = JSON.parse(act).content;
    const isBinary = kind === 'attached' && text === undefined;
    let flags = isBinary ? '--yes --attachment F' : '--yes';
    if (kind === 'manifest') {
      await succeeds(`approvals show ${id} --attachment ${id}.sums --as bob`);
      flags += ` --attachment ${id}.sums`;
    }
    const keys = { alice: '--ssh-key approvers/alice', bob: '--jws-key approvers/bob.pem' };
    for (const name of voters) await succeeds(`approvals approve ${id} ${flags} ${keys[name]} --as ${name}`);
  };
  return (await Promise.all([signing, vote()]))[0];
}

beforeAll(async () => {
  const rules = Object.entries(KEYS).map(
    ([name, [, quorum]]) =>
      `  - { id: ${name}, workloads: ["${PAYMENTS}"], keys: [release/${name}], operations: [sign], quorum: { within: 1h, ${quorum} } }\n`,
  );
  treasury = await startTreasury();
  const policy = parse(read('policy.yaml'));
  policy.rules.push(...parse(rules.join('')));
  policy.rules.find(({ id }) => id === 'hotfix').emergency = true;
  const limits = [{ max: 3, per: 'life', by: 'key' }];
  policy.rules.push({
    id: 'few',
    workloads: [PAYMENTS],
    keys: ['release/few'],
    operations: ['sign'],
    emergency: true,
    limits,
  });
  policy.groups.ciso = ['bob'];
  save('policy.yaml', stringify(policy));
  await succeeds('policy reload');
  await using admin = await operator(treasury.instance);
  for (const [name, [algorithm]] of Object.entries(KEYS)) {
    await admin.admin('CreateKey', {
      key: `release/${name}`,
      purpose: 'sign',
      tokens: ['a'],
      algorithms: [algorithm],
    });
    await succeeds(`public-key release/${name} --as payments --out ${name}.pem`);
  }
  await succeeds('audit verifier-key --out log.vkey');
  save('app.tar', 'the release');
  copyFileSync(path('approvers/alice.pub'), path('alice.pub'));
  guide = new Guide('docs/guides/deploy-gate.md', { cwd: path('.'), env: { LASTMILE_INSTANCE: path('.') } });
  await approved(guide.next('Save'), 'alice', 'bob');
  expect(await guide.follow('Write')).toContain('accepts passkey votes, which the gate will refuse');
});
afterAll(() => treasury?.instance.stop());

describe('a proof', () => {
  it('passes the gate and plain ssh-keygen, as the guide shows', async () => {
    await guide.follow();
    expect(guide.left()).toEqual([]);
  });

  it('fails the pasted ssh-keygen commands if it is forged, or its vote is for something else', async () => {
    const edit = (filter) => `jq ${filter} app.tar.proof > edited && mv edited app.tar.proof`;
    const request = (filter) => edit(`'.request.entry |= (fromjson | .detail.act |= (${filter}) | tojson)'`);
    const voteBy = (key) =>
      `jq -cj '.request.entry | fromjson | .detail.act' app.tar.proof | ssh-keygen -Y sign -n lastmile-approval@v1 -f ${key} > vote
      ${edit(`--rawfile vote vote '.votes[].entry |= (fromjson | .detail.signature.signature = $vote | tojson)'`)}`;
    const file = 'echo malware > app.tar';
    const list = `${file}; sha256sum app.tar > list; ${edit(`--rawfile list list '.manifest = $list'`)}`;
    const digest = hash('sha256', `${hash('sha256', 'malware\n')}  app.tar\n`, 'base64url');
    await expectRefusals(guide, '> allowed_signers', 'app.tar app.tar.proof', [
      file,
      list,
      `${list}; ${request(`.content.sha256 = "${digest}"`)}`,
      edit(`'.votes = []'`),
      `${file}; rm app.tar.proof`,
      `ssh-keygen -q -t ed25519 -N '' -f mallory; ${voteBy('mallory')}`,
      ...['.key = "test/files"', '.operation = "mac"', '.content.kind = "message"'].map(
        (other) => `${request(other)}; ${voteBy('approvers/alice')}`,
      ),
    ]);
  });

  it.each([
    ['es384', 'sign-files release/es384 F --der --proof', ''],
    ['ed25519', 'sign release/ed25519 F --out F.sig --proof F.proof', 'a text'],
    ['either', 'sign release/either F --out F.sig --proof F.proof', 'a text'],
    ['ps256', 'sign release/ps256 F --out F.sig --proof F.proof', Buffer.alloc(99)],
    ['blind', 'sign release/blind F --out F.sig --proof F.proof', Buffer.alloc(3 << 20)],
  ])('passes for %s, until a byte is appended', async (name, command, content) => {
    save('F', content);
    await approved(succeeds(`${command} ${WAIT}`), 'bob');
    await succeeds(`${trustCommand(name)} --out F.yaml`);
    const gate = `verify release/${name} F --trust F.yaml --json`;
    expect(JSON.parse((await succeeds(gate)).out)).toMatchObject({
      valid: true,
      sha256: hash('sha256', content),
      approvers: [{ approver: 'bob' }],
    });
    appendFileSync(path('F'), 'x');
    expect(await run(gate)).toMatchObject({ code: 4, out: expect.stringContaining('"valid": false') });
  });

  it('passes for an emergency rule with a quorum, if the trust file names the rule', async () => {
    const signing = 'sign release/hotfix app.tar --emergency --reason outage --out H.sig --proof H.proof';
    await approved(succeeds(`${signing} ${WAIT}`), 'bob');
    await succeeds(`${trustCommand('hotfix')} --rule hotfix --out H.yaml`);
    const gate = 'verify release/hotfix app.tar --trust H.yaml --signature H.sig --proof H.proof';
    expect((await succeeds(gate)).out).toContain('under the rule hotfix');
  });

  it('never passes for a standing grant or a use without votes, and the signer is warned', async () => {
    const signWith = (key) =>
      succeeds(`sign ${key} app.tar --algorithm ES256 --out G.sig --proof G.proof ${WAIT}`);
    const gate = () => run(`verify ${KEY} app.tar --trust trust.yaml --signature G.sig --proof G.proof`);
    expect((await approved(signWith('release/grant'), 'bob')).err).toContain('no gate accepts');
    expect(await gate()).toMatchObject({ code: 4, err: expect.stringContaining('name no content') });
    expect((await signWith('payments/jwt')).err).toContain('no gate accepts');
    expect(await gate()).toMatchObject({ code: 4, err: expect.stringContaining('has no votes') });
  });

  it.each([HEX.toUpperCase(), `sha256:${HEX}`, `localhost:5000/team/app:v1@sha256:${HEX}`])(
    'passes for the digest %s only',
    async (digest) => {
      const { out } = await succeeds(`${BY_DIGEST} ${digest} --json`);
      expect(JSON.parse(out)).toMatchObject({
        valid: true,
        digest: `sha256:${HEX}`,
        sha256: HEX,
        listedAs: ['app.tar'],
      });
      expect(await run(`${BY_DIGEST} ${digest.slice(0, -8)}00000000`)).toMatchObject({ code: 4, out: '' });
    },
  );

  it('is fetched later only by its own workload', async () => {
    const receipt = `receipt ${openProof(read('app.tar.proof')).use.leaf} --proof later.proof`;
    expect((await run(`${receipt} --as billing`)).err).toContain('POLICY_DENIED');
    expect(existsSync(path('later.proof'))).toBe(false);
    await succeeds(`${receipt} --as payments`);
    await succeeds(`verify ${KEY} app.tar --trust trust.yaml --proof later.proof`);
  });

  it("comes from a repeated request if the first signature is in another broker's log", async () => {
    await using client = await workload(treasury.instance, 'payments');
    const signed = await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: 'x' });
    const elsewhere = { ...signed, log: { origin: 'example.org/other', leafIndex: 0 } };
    const proof = await proofOfSignature({ stderr: process.stderr }, client, elsewhere, async () => signed);
    expect(JSON.parse(proof.use.entry).leaf).toBe(signed.log.leafIndex);
  });

  it('is not saved if an older broker leaves out the approval', () => {
    const { use } = JSON.parse(read('app.tar.proof'));
    expect(() => proofOf({ ...use, approvalRequest: null })).toThrow('returned no approval');
  });
});

it.each([
  [trustCommand('grant'), 'its votes name no content'],
  [trustCommand('emergency'), '--rule does not name it'],
  [`${trustCommand('files')} --rule grant`, 'no rule `grant` lets'],
  [
    `${trustCommand('files')} --workload spiffe://example.org/other`,
    'no rule lets spiffe://example.org/other',
  ],
  [`${trustCommand('files')} --public-key approvers/bob.pem`, 'of the type PUBLIC KEY'],
  [`${trustCommand('files')} --passkey-origin localhost`, 'https:// address'],
  [`verify ${KEY} app.tar --signature app.tar.sig --proof app.tar.proof`, 'need --trust'],
  [`verify ${KEY} app.tar --trust trust.yaml --key-version 2`, 'would have no effect'],
  [`verify ${KEY} app.tar --trust trust.yaml --claim ref`, 'NAME=VALUE'],
  [`${BY_DIGEST} sha256:abc`, 'it has 3 hex digits, not 64'],
  [`${BY_DIGEST} app@sha256:${HEX.slice(1)}g`, 'it is not hexadecimal'],
  [`${BY_DIGEST} md5:${HEX}`, 'a digest starts with sha256:'],
  [`${BY_DIGEST} `, 'malformed digest'],
  [`${BY_DIGEST} other\napp@sha256:${HEX}`, 'one image name'],
  [`${BY_DIGEST} localhost:5000/app:v1`, 'has no digest'],
  [`${BY_DIGEST} app:${HEX}`, 'has no digest'],
  [`${BY_DIGEST} ${HEX} --by-digest ${HEX}`, '--by-digest is given twice'],
  [`${BY_DIGEST} ${HEX} app.tar`, 'not both'],
  [`${BY_DIGEST} ${HEX} --release .`, '--release would have no effect'],
  [`verify ${KEY} --trust trust.yaml --by-digest ${HEX}`, 'needs --signature and --proof'],
  [`verify ${KEY} --trust trust.yaml --digest ${HEX}`, 'as --by-digest'],
  [`verify ${KEY} --trust trust.yaml --release `, 'its value is empty'],
  [`verify ${KEY} app.tar --signature app.tar.sig --release .`, 'need --trust'],
  [`verify ${KEY} app.tar alice.pub --signature app.tar.sig`, 'several files need --trust'],
  [`verify ${KEY} app.tar ./app.tar --trust trust.yaml`, '`./app.tar` is given twice'],
  [`verify ${KEY} app.tar - --trust trust.yaml`, 'only be verified alone'],
  [`verify ${KEY} app.tar alice.pub --trust trust.yaml --proof app.tar.proof`, 'each file has its own'],
  [`sign ${KEY} app.tar --proof app.tar`, "one of the command's inputs"],
])('rejects `%s`', async (line, message) => {
  expect(await run(line)).toMatchObject({ code: 2, err: expect.stringContaining(message) });
});

describe('the gate', () => {
  // The trust file also pins these two keys, so that a case can sign whatever a holder of the PIN can.
  const signingKey = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const logKey = generateKeyPairSync('ed25519');
  const logOf = (origin) => ({
    key: verifierKeyFromSpki(origin, logKey.publicKey.export({ format: 'der', type: 'spki' })),
    sign: (text) => sign(null, Buffer.from(text), logKey.privateKey),
  });
  const OTHER_LOG = logOf('example.org/second');
  const LIST = `${hash('sha256', 'other')}  app.tar\n`;
  const digestOf = (bytes) => hash('sha256', bytes, 'base64url');

  /** Sets a member of the case. A function maps its old value. */
  const set = (place, value) => (state) => {
    const steps = place.split('.');
    const last = steps.pop();
    const parent = steps.reduce((object, step) => object[step], state);
    parent[last] = typeof value === 'function' ? value(parent[last]) : value;
  };
  const edit = (place, from, to) => set(place, (text) => text.replace(from, to));
  /** Changes `entries`, and gives them valid receipts. */
  const forged =
    (...changes) =>
    async (state) => {
      for (const change of changes) await change(state);
      state.proof = await forgeProof(state.entries, state.log);
    };
  const signed = (file) => (state) => {
    state.file = file;
    state.signature = sign('sha256', Buffer.from(file), {
      key: signingKey.privateKey,
      dsaEncoding: 'ieee-p1363',
    });
    describeUse(state.entries, file, state.signature);
  };
  /** Changes the request in every entry, but not the votes' signatures. */
  const requested =
    (members) =>
    ({ entries }) => {
      const act = { ...entries.request.detail.act, ...members };
      for (const { detail } of [entries.request, ...entries.votes]) detail.act = act;
      Object.assign(entries.use.inputs.approval, {
        id: approvalId(approvalDocument(act)),
        content: act.content.sha256,
      });
    };
  const voted =
    (index, voter, isEnrolled = true) =>
    async ({ entries, trust }) => {
      const { detail } = entries.votes[index];
      Object.assign(detail, { key: voter.key, signature: await voter.sign(approvalDocument(detail.act)) });
      if (isEnrolled) trust.approvers[index].keys.push(voter.key);
      citeVotes(entries);
    };
  const bothVote = [voted(0, jwsVoter()), voted(1, jwsVoter())];
  const cited = ({ entries }) => citeVotes(entries);
  const later = (hours) =>
    set('entries.use.time', (time) => new Date(Date.parse(time) + hours * 3_600_000).toISOString());
  const otherList = [
    signed('other'),
    set('entries.manifest', LIST),
    requested({ content: { kind: 'manifest', files: 1, bytes: LIST.length, sha256: digestOf(LIST) } }),
  ];
  const bareDigest = hash('sha256', 'other', 'buffer');
  const blind = [
    set('trust.rules.0.quorum', (quorum) => ({ ...quorum, covers: 'act', blind: true })),
    requested({ content: { kind: 'not-shown', bytes: 32, sha256: digestOf(bareDigest) } }),
    ...bothVote,
  ];
  /** Only bob votes, in the seat of the CISO. */
  const asCiso = (ciso) => [
    set('trust.groups.ciso', [ciso]),
    set('trust.rules.0.quorum', ({ approvals, of, ...rest }) => ({
      ...rest,
      any: [
        { approvals, of },
        { approvals: 1, of: 'ciso' },
      ],
    })),
    requested({ any: [[{ approvals: 1, groups: ['ciso'] }], [{ approvals: 2, groups: ['treasury'] }]] }),
    ...bothVote,
    set('entries.votes', (votes) => votes.slice(1)),
    set('entries.use.inputs.approval', (record) => ({ ...record, branch: 0, seats: [0] })),
    cited,
  ];
  const fromOtherLog = async (state) => {
    state.proof.votes = (await forgeProof(state.entries, OTHER_LOG)).votes;
  };

  async function gateAfter(change) {
    const text = read('app.tar.proof');
    const entries = openProof(text);
    const log = logOf(entries.request.detail.act.origin);
    const trust = parse(read('trust.yaml'));
    trust.publicKeys.push(signingKey.publicKey.export({ format: 'pem', type: 'spki' }));
    trust.logKeys.push(formatVerifierKey(log.key), formatVerifierKey(OTHER_LOG.key));
    const signature = readFileSync(path('app.tar.sig'));
    const state = {
      file: read('app.tar'),
      signature,
      proof: JSON.parse(text),
      trust,
      entries,
      log,
      flags: '',
    };
    await change(state);
    mkdirSync(path('case'), { recursive: true });
    save('case/app.tar', state.file);
    save('case.sig', state.signature);
    save('case.proof', typeof state.proof === 'string' ? state.proof : JSON.stringify(state.proof));
    save('case.yaml', stringify(state.trust, { aliasDuplicateObjects: false }));
    const { code, out, err } = await run(
      `verify ${KEY} case/app.tar --signature case.sig --proof case.proof --trust case.yaml${state.flags}`,
    );
    return { code, printed: out + err };
  }

  // biome-ignore format: one case on each line
  it.each([
    ['rewritten receipts for the approved file', 0, forged(), 'approved by: alice'],
    ['another list that both approved', 0, forged(...otherList, ...bothVote), 'approved by'],
    ['a digest that both approved', 0, forged(...blind, signed('other')), 'approved by'],
    ['one branch of `any`', 0, forged(...asCiso('bob')), 'bob for ciso'],
    ['a retry hours later', 0, forged(later(5)), 'approved by'],
    ['a passkey of a trusted page', 0, forged(voted(1, passkeyVoter()), set('trust.passkeyOrigins', ['https://approvals.example.org/'])), 'bob (webauthn)'],

    ['a changed file', 4, set('file', 'other'), 'not a valid ES256 signature of this file'],
    ['a changed signature', 4, set('signature', (bytes) => bytes.reverse()), 'not a valid ES256 signature'],
    ['an empty signature', 2, set('signature', ''), '`case.sig` is empty'],
    ['an unlogged signature', 4, signed('the release'), 'the receipt is for another signature'],
    ['an unbound claim', 4, set('flags', ' --claim ref=v1'), 'not bound to the claim `ref`'],
    ["another claim's value", 4, forged(requested({ bound: { ref: 'v0' } }), set('flags', ' --claim ref=v1')), 'ref = v0, not v1'],

    ['a truncated proof', 2, set('proof', '{"format'), 'is not a proof: it is not valid JSON'],
    ['another format', 2, set('proof.format', 'v2'), 'is not a proof: format'],
    ['a proof with its own keys', 2, set('proof.logKeys', []), 'Unrecognized key'],
    ['no use', 2, set('proof.use', undefined), 'is not a proof: use'],
    ['a changed use', 4, edit('proof.use.entry', 'ES256', 'ES384'), 'receipt of the key use is invalid'],
    ['a changed index', 4, edit('proof.use.receipt', /index \d+/, 'index 0'), 'not at that index'],
    ['a changed checkpoint', 4, edit('proof.use.receipt', /^\d+$/m, '9999'), 'is wrong'],
    ['a changed request', 4, edit('proof.request.entry', 'ES256', 'ES384'), 'receipt of the approval request is invalid'],
    ['no request', 4, set('proof.request', undefined), 'has no approval request'],
    ['a changed vote', 4, edit('proof.votes.1.entry', 'bob', 'eve'), 'receipt of vote 2 is invalid'],
    ['a vote without a receipt', 4, set('proof.votes.0.receipt', ''), 'receipt of vote 1 is invalid'],
    ['no votes', 4, set('proof.votes', []), 'has no votes'],
    ['a removed vote', 4, set('proof.votes.length', 1), '1 of 2 approvals'],
    ['votes of another log', 4, fromOtherLog, 'different audit logs'],
    ['a changed list', 4, set('proof.manifest', LIST), 'not the one that the votes name'],
    ['no list', 4, set('proof.manifest', undefined), 'lacks the checksum list'],

    ['a forged use of another file', 4, forged(signed('other')), 'for other content'],
    ['a forged use that names the approved file', 4, forged(signed('other'), set('entries.use.input.sha256', digestOf('the release'))), 'for other content'],
    ['an approved digest as the file', 4, forged(...blind, signed(bareDigest)), 'for other content'],
    ['votes for another message', 4, forged(requested({ content: { kind: 'attached', bytes: 5, sha256: digestOf('other') } })), 'for other content'],
    ['a forged list', 4, forged(...otherList), 'the vote of `alice` does not verify'],
    ["a forged list with the forger's keys", 4, forged(...otherList, voted(0, jwsVoter(), false), voted(1, jwsVoter(), false)), 'a key that is not enrolled'],
    ['a request that the votes do not sign', 4, forged(set('entries.request.detail.act.nonce', 'x')), 'for a different approval request'],
    ['a malformed request', 4, forged(set('entries.request.detail.act.more', 1)), 'not a version 1 approval request'],
    ['a malformed vote', 4, forged(set('entries.votes.0.detail.key', undefined)), 'vote 1 is malformed'],
    ['one vote twice', 4, forged(set('entries.votes', ([one, two]) => [one, { ...one, leaf: two.leaf }]), cited), 'counts `alice` twice'],
    ["a vote in another branch's seat", 4, forged(...asCiso('carol')), '`bob` is not in ciso'],
    ['a lowered threshold', 4, forged(set('entries.request.detail.approvals', 1), set('entries.votes.length', 1), cited), '1 of 2 approvals'],
    ['a use that cites no request', 4, forged(set('entries.use.inputs.approval.opened', undefined)), 'does not cite'],
    ['a use that omits a fact', 4, forged(set('entries.use.inputs.approval.authority', undefined)), 'does not record authority'],
    ['a denied use', 4, forged(set('entries.use.decision', 'deny')), 'not for a completed key use'],
    ['a use days later', 4, forged(later(48)), 'validity period'],
    ['a standing grant', 4, forged(requested({ content: { kind: 'any' } })), 'name no content'],
    ['votes for another key', 4, forged(requested({ key: 'test/files' }), set('entries.use.key', 'test/files'), ...bothVote), 'the key `test/files`'],
    ['votes for another operation', 4, forged(requested({ operation: 'sign-jwt' })), 'the operation `sign-jwt`'],
    ['votes for another algorithm', 4, forged(requested({ algorithm: 'HS256' })), 'not a signature algorithm'],
    ['votes for another deployment', 4, forged(requested({ origin: 'staging' })), 'for the broker staging'],
    ['a passkey', 4, forged(voted(1, passkeyVoter())), 'voted with a passkey'],
    ['a passkey of another page', 4, forged(voted(1, passkeyVoter()), set('trust.passkeyOrigins', ['https://example.org'])), 'voted with a passkey'],

    ['another trusted version', 2, set('trust.version', 2), 'case.yaml:1:'],
    ['another trusted key name', 2, set('trust.key', 'test/files'), 'is the trust file of `test/files`'],
    ['another trusted operation', 2, set('trust.operation', 'mac'), 'operation'],
    ['an unknown trusted member', 2, set('trust.passkeys', true), 'passkeys'],
    ['another trusted public key', 4, set('trust.publicKeys', (keys) => keys.slice(1)), 'by a public key of the trust file'],
    ['a damaged public key', 2, edit('trust.publicKeys.0', 'MF', ''), 'one valid PEM block'],
    ['another trusted log key', 4, set('trust.logKeys', (keys) => keys.slice(1)), 'no known key signed'],
    ['a damaged log key', 2, set('trust.logKeys.0', 'x'), 'name+id+base64'],
    ['another trusted rule', 4, set('trust.rules.0.id', 'other'), 'the rule `files`, which is not in the trust file'],
    ['another trusted requester', 4, set('trust.rules.0.workloads', ['spiffe://example.org/ci/*']), `the requester ${PAYMENTS}`],
    ['a higher quorum', 4, set('trust.rules.0.quorum.approvals', 3), '2 of 3 approvals'],
    ['a quorum of nobody', 2, set('trust.rules.0.quorum.approvals', 0), 'approvals'],
    ['no quorum', 2, set('trust.rules.0.quorum', undefined), 'quorum'],
    ['a shorter validity', 4, set('trust.rules.0.quorum.within', '5m'), 'the trust file allowed a shorter validity'],
    ['a waiting period', 4, set('trust.rules.0.quorum.wait', '5m'), 'a different waiting period'],
    ['other bound claims', 4, set('trust.rules.0.quorum.bind', ['ref']), 'the trust file bound different claims'],
    ['other methods', 4, set('trust.rules.0.quorum.methods', ['sshsig', 'webauthn']), 'the method jws'],
    ['a voter who left the group', 4, set('trust.groups.treasury', ['alice', 'carol']), 'under the trust file, `bob` is not in'],
    ["a voter's replaced key", 4, set('trust.approvers.1.keys', [jwsVoter().key]), '`bob` signs with a key that is not enrolled'],
    ['one key for two voters', 2, set('trust.approvers', (all) => all.map((one) => ({ ...one, keys: all[0].keys }))), 'the same person twice'],
  ])('answers %s with exit code %i', async (_name, code, change, message) => {
    expect(await gateAfter(change)).toEqual({ code, printed: expect.stringContaining(message) });
  });
});

describe('several files', () => {
  const shell = (script) => execSync(script, { cwd: path('.') });
  const WHOLE = '--release r';
  const NAMED = 'r/dist/app r/dist/debug r/dist/lib/copy';
  const APART = 'mkdir ../proofs; mv *.sig *.proof lib/copy.* ../proofs';
  const LITERAL = String.raw`for x in .sig .proof; do cp ../../windows/app$x '../dist\app'$x; done; mv app '../dist\app'; rm -r ./*`;
  const RENAMED = 'for x in "" .sig .proof; do cp debug$x app$x; done';

  beforeAll(async () => {
    shell('mkdir -p dist/lib; echo app > dist/app; echo debug > dist/debug; cp dist/app dist/lib/copy');
    shell(String.raw`printf '%s  dist\\app\r\n' $(sha384sum < dist/app | cut -c-96) > windows.sums`);
    const lists = [
      '--list windows.sums --out-dir windows',
      'dist/app ./dist/debug dist/lib/copy',
      'dist/app --out-dir second',
      'dist/../dist/app --out-dir dots',
      `${path('dist/app')} --out-dir absolute`,
    ];
    for (const list of lists)
      await approved(succeeds(`sign-files release/es384 ${list} --proof ${WAIT}`), 'bob');
    await succeeds(`${trustCommand('es384')} --out several.yaml`);
  });

  function gateAfter(script, words) {
    shell(`set -e; rm -rf r; mkdir r; cp -r dist r; cd r/dist; ${script}`);
    const trust = words.includes('--trust') ? '' : '--trust several.yaml ';
    return run(`verify release/es384 ${trust}${words}`);
  }

  // biome-ignore format: one case on each line
  it.each([
    ['approved files', 0, '', NAMED, '3 files, each on its own'],
    ['a glob that matches their proofs', 0, '', `r/dist/app.sig ${NAMED} r/dist/app.proof`, '3 files'],
    ['a file that only looks like a signature', 2, 'touch app.sig.sig', `${NAMED} r/dist/app.sig r/dist/app.sig.sig`, 'cannot read'],
    ['one changed file', 4, 'echo x > debug', NAMED, 'refuses 1 of 3 files:\n  r/dist/debug: the signature is not'],
    ['a renamed debug build among them', 4, RENAMED, NAMED, 'r/dist/app: its content is listed as `./dist/debug`'],
    ['a pipe as a signature', 2, 'rm app.sig; mkfifo app.sig', NAMED, 'a pipe or a device'],
    ['a device as the only file', 2, 'ln -sf /dev/null app', 'r/dist/app', 'a pipe or a device'],
    ['a file and a link to it', 2, 'ln -s app link', `${NAMED} r/dist/link`, 'is given twice'],

    ['a whole release', 0, '', WHOLE, 'the whole release in r (3 files)'],
    ['a release behind a link', 0, 'ln -sfn r ../../current', '--release current/', '(3 files)'],
    ['a release with its proofs apart', 0, APART, `${WHOLE} --proof-dir r/proofs`, '(3 files)'],
    ['a release with its trust file', 0, 'cp ../../several.yaml ..', `${WHOLE} --trust r/several.yaml`, '(3 files)'],
    ['a named release among other files', 0, 'touch ../notes', `${NAMED} ${WHOLE}`, '(3 files)'],
    ['a changed file of a release', 4, 'echo x > debug', WHOLE, 'r/dist/debug: the signature is not'],
    ['a release of another tag', 4, '', `${WHOLE} --claim ref=v1`, 'not bound to the claim'],
    ['a renamed debug build', 4, RENAMED, WHOLE, 'r/dist/app: its content is listed as `./dist/debug`'],
    ['a copy in another folder', 4, 'cp debug* lib', WHOLE, 'r/dist/lib/debug: its content is listed as'],
    ['a missing file that has the content of another', 4, 'rm -r lib', WHOLE, 'r/dist/lib/copy: it is in the approved list, but is missing'],
    ['a file that is not named', 4, '', `r/dist/app r/dist/debug ${WHOLE}`, 'is missing'],
    ['a hidden extra file', 4, 'touch lib/.env', WHOLE, 'r/dist/lib/.env: it is not in the approved list'],
    ['an extra signature', 4, 'touch app.sig.sig', WHOLE, 'app.sig.sig: it is not in the approved list'],
    ['an extra file among the proofs', 4, `${APART}; touch ../proofs/x.sig`, `${WHOLE} --proof-dir r/proofs`, 'x.sig: it is not in'],
    ['many extra files', 4, 'touch $(seq 25)', WHOLE, 'and 5 more; --json lists them'],
    ['a name that is not UTF-8', 4, `touch "$(printf '\\377')"`, WHOLE, 'is not UTF-8'],
    ['proofs of two lists', 4, 'cp ../../second/* .', WHOLE, 'r/dist/app: its proof cites another list'],
    ['a linked file', 4, 'ln -sf ../../dist/app app', WHOLE, 'r/dist/app: it is a symbolic link'],
    ['a linked folder', 4, 'rm -r lib; ln -s ../../dist/lib lib', WHOLE, 'r/dist/lib: it is a symbolic link'],
    ['a named file in a linked folder', 4, 'rm -r lib; ln -s ../../dist/lib lib', `${NAMED} ${WHOLE}`, 'its path has a symbolic link'],
    ['a pipe as a proof', 4, 'rm app.proof; mkfifo app.proof', WHOLE, 'a special file'],
    ['a named file elsewhere', 4, '', `${NAMED} dist/app ${WHOLE}`, 'dist/app: it is not below `r`'],
    ['a listed path with `..`', 4, '', `r/dist/app ${WHOLE} --proof-dir dots`, 'this listed path is not below'],
    ['a listed absolute path', 4, '', `r/dist/app ${WHOLE} --proof-dir absolute`, 'this listed path is not below'],
    ['a listed Windows path', 4, '', `r/dist/app ${WHOLE} --proof-dir windows`, 'dist\\app: it is a Windows path'],
    ['a name that has a backslash', 0, LITERAL, WHOLE, 'the whole release in r (1 file)'],
    ['a lost proof', 2, 'rm app.proof', WHOLE, 'cannot read `r/dist/app.proof`'],
    ['an empty directory', 2, 'rm -r ./*', WHOLE, 'no file in `r` has a proof'],
    ['no directory', 2, '', '--release absent', 'cannot read `absent`'],
  ])('answers %s with exit code %i', async (_name, code, script, words, message) => {
    const printed = expect.stringContaining(message);
    expect(await gateAfter(script, words)).toMatchObject(code === 0 ? { code, out: printed } : { code, out: '', err: printed });
  });

  it("gives each file's verdict in JSON", async () => {
    expect(JSON.parse((await gateAfter(RENAMED, `${WHOLE} --json`)).out)).toMatchObject({
      valid: false,
      files: [
        { file: 'r/dist/app', valid: false, problem: expect.stringContaining('listed as') },
        { file: 'r/dist/debug', valid: true, sha256: hash('sha256', 'debug\n') },
        { file: 'r/dist/lib/copy', valid: true },
      ],
    });
  });

  it('are no release without an approved list', async () => {
    shell('mkdir single; echo text > single/a');
    await approved(
      succeeds(`sign release/ed25519 single/a --out single/a.sig --proof single/a.proof ${WAIT}`),
      'bob',
    );
    await succeeds(`${trustCommand('ed25519')} --out single.yaml`);
    const ended = await run('verify release/ed25519 --release single --trust single.yaml');
    expect(ended).toMatchObject({ code: 4, err: expect.stringContaining('not for a list') });
  });

  it('are counted when a limit stops their signing, and raising the limit by that count is enough', async () => {
    await succeeds('keys create release/few --purpose sign --algorithm ES256');
    shell('for n in 1 2 3 4 5; do echo $n > fix$n; done; sha256sum fix? > FIXES');
    const signing = 'sign-files release/few --list FIXES --proof --emergency --reason outage --as payments';
    const { code, err } = await run(signing);
    expect([code, err]).toEqual([1, expect.stringMatching(/^error: RATE_LIMITED: .*2 files remain/m)]);
    const policy = parse(read('policy.yaml'));
    policy.rules.find(({ id }) => id === 'few').limits[0].max += 2;
    save('policy.yaml', stringify(policy));
    await succeeds('policy reload');
    await succeeds(`${signing} ${err.match(/(?<=^not signed: ).*/gm).join(' ')}`);
    expect([1, 2, 3, 4, 5].filter((n) => !existsSync(path(`fix${n}.proof`)))).toEqual([]);
  });
});

describe('a trust file that is written again', () => {
  const droppedBy = ({ err }) => err.match(/(?<=dropped from \S+: ).*/g) ?? [];

  it('names what it drops, and keeps none of it', async () => {
    const trust = parse(read('trust.yaml'));
    const { publicKey } = generateKeyPairSync('ed25519');
    const spki = publicKey.export({ format: 'der', type: 'spki' });
    const logKey = formatVerifierKey(verifierKeyFromSpki('example.org/replaced', spki));
    trust.publicKeys.push(publicKey.export({ format: 'pem', type: 'spki' }));
    trust.logKeys.push(logKey);
    trust.approvers[0].keys.push(sshVoter().key, jwsVoter().key, passkeyVoter().key);
    trust.rules.push({ ...trust.rules[0], id: 'earlier' });
    trust.passkeyOrigins.push('https://approvals.example.org');
    save('again.yaml', JSON.stringify(trust));
    expect(droppedBy(await succeeds(`${trustCommand('files')} --out again.yaml`))).toEqual([
      `signing key sha256:${hash('sha256', spki)}`,
      `log key ${logKey}`,
      ...['sshsig key SHA256:', 'jws key sha256:', 'webauthn key '].map((start) =>
        expect.stringMatching(`^${start}\\S+ of the approver alice$`),
      ),
      'rule earlier',
      'passkey origin https://approvals.example.org',
    ]);
    expect(parse(read('again.yaml'))).toEqual(parse(read('trust.yaml')));
    expect(droppedBy(await succeeds(`${trustCommand('files')} --out again.yaml`))).toEqual([]);
  });

  it('replaces a damaged file, and says that it could not compare them', async () => {
    save('again.yaml', 'logKeys: [');
    expect((await succeeds(`${trustCommand('files')} --out again.yaml`)).err).toContain(
      'cannot tell which keys',
    );
  });

  it("passes the releases of every log key after the guide's commands", async () => {
    for (const name of ['v2.tar', 'v3.tar']) {
      await succeeds('audit rotate-key --overlap 0 --reason yearly');
      const again = new Guide('docs/guides/deploy-gate.md', {
        cwd: path('.'),
        env: { LASTMILE_INSTANCE: path('.') },
      });
      expect(await again.follow('Write')).not.toContain('dropped');
      save(name, name);
      await approved(again.next('Save', { 'app.tar': name }), 'alice', 'bob');
    }
    expect(parse(read('trust.yaml')).logKeys).toHaveLength(3);
    await succeeds(`verify ${KEY} app.tar v2.tar v3.tar --trust trust.yaml`);

    await succeeds('audit verifier-key --out log.vkey');
    expect(droppedBy(await succeeds(`${trustCommand('files')} --out trust.yaml`))).toHaveLength(2);
    const refused = await run(`verify ${KEY} app.tar --trust trust.yaml`);
    expect(refused).toMatchObject({
      code: 4,
      err: expect.stringContaining('earlier signing keys and log keys'),
    });
  });
});
