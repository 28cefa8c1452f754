import { readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { FakeAttestation, unsignedJwt } from '../../../../test/fakes/identity/fake-attestation.ts';
import { refusal } from '../../../../test/fakes/network/fake-broker.ts';

const JWT = unsignedJwt({ aud: 'other', exp: 1_800_000_000, 'x\u001b[2J': 1 });
const evidence = { from: 'variable', name: 'ID' };
const appraised = { kind: 'oidc', strength: 'observed', issuer: 'ci', sub: 'job', digest: 'd1' };

let shell: CommandLine;
let broker: FakeAttestation;
beforeAll(async () => {
  shell = await CommandLine.start();
});
beforeEach(() => {
  broker = new FakeAttestation(shell.broker);
  shell.answers('GetIdentity', {
    identity: {
      spiffeId: 'spiffe://example.org/ci/7',
      credentialSha256: 'c1',
      notAfterMs: 1_800_000_000_000,
      evidence: [{ ...appraised, claims: { ref: 'main' }, issuedAtMs: 1_799_999_000_000 }],
      subject: 'spiffe://example.org/people/alice',
      subjectEvidence: { ...appraised, issuer: 'people', sub: 'alice', strength: 'said', bearer: true },
      priorActors: ['portal'],
    },
    rules: [{ id: 'release', keys: ['a/*'], operations: ['sign'], missing: ['a proof'] }],
  });
});
afterAll(() => shell.stop());

/** With the profile of `payments`, changed by `members`. */
function run(line: string, members: object = {}) {
  const payments = JSON.parse(readFileSync(shell.path('.lastmile/client/payments.json'), 'utf8')) as object;
  writeFileSync(shell.path('.lastmile/client/job.json'), JSON.stringify({ ...payments, ...members }));
  return shell.run(line.split(' '), { env: { ID: JWT, LASTMILE_AS: 'job' } });
}

it('identity show prints the broker’s view of the caller without forcing attestation', async () => {
  expect((await run('identity show')).out).toMatchInlineSnapshot(`
    "workload:     spiffe://example.org/ci/7
    credential:   c1
    valid until:  2027-01-15T08:00:00.000Z
    evidence:     oidc of ci, strength observed, issued for this key
                    sub job
                    issued 2027-01-15T07:43:20.000Z
                    digest d1
                    claim ref = main
    on behalf of: spiffe://example.org/people/alice
                  oidc of people, strength said, began as a bearer token
                    sub alice
                    digest d1
    prior actors: portal

    RULE     KEYS  OPERATIONS  MISSING
    release  a/*   sign        a proof
    "
  `);
  expect(broker.attempts).toBe(0);
});

describe('attest', () => {
  it('attests with an X.509-SVID alone', async () => {
    expect(JSON.parse((await run('attest --json')).out)).toMatchObject({ credentialSha256: 'c1' });
    expect(broker.issued).toMatchObject([{ evidence: [] }]);
  });

  it('--explain shows the claims of a refused JWT, and never its signature', async () => {
    broker.onAttest = () => Promise.reject(refusal('EVIDENCE_WRONG_AUDIENCE', 'no'));
    expect(await run('attest', { evidence })).toMatchObject({
      code: 1,
      out: '',
      err: expect.stringContaining('attest --explain'),
    });
    expect((await run('attest --explain', { evidence })).out).toMatchInlineSnapshot(`
      "sent:   oidc of the workload, from the variable ID; decoded here, not verified
      header: {"alg":"ES256"}
      claims: aud = "other"
              exp = 1800000000 (2027-01-15T08:00:00.000Z)
              x\\u{1b}[2J = 1
      "
    `);
    const { code, out } = await run('attest --explain --json', { onBehalfOf: evidence });
    const sent = {
      of: 'subject',
      kind: 'oidc',
      source: 'the variable ID',
      header: { alg: 'ES256' },
      claims: expect.objectContaining({ aud: 'other' }),
    };
    expect([code, JSON.parse(out)]).toEqual([1, { sent: [sent] }]);
  });
});

it.each([
  ['attest', { certificate: undefined }, 'certificate: is missing'],
  ['attest', { certificate: undefined, key: undefined, evidence }, 'binds a bearer token to one key'],
  ['attest', { workloadApi: true }, 'the agent supplies'],
  ['attest', { evidence: { from: 'github' } }, 'evidence.0.audience'],
  ['attest', { evidence: { ...evidence, audience: 'x' } }, 'audience'],
  ['attest', { on_behalf_of: evidence }, 'onBehalfOf'],
  ['status', { evidence }, 'are for workloads'],
  ['status', { control: undefined }, 'control: is missing'],
])(
  '`lastmile %s` rejects a client profile with %o before contacting the broker',
  async (line, members, text) => {
    expect(await run(line, members)).toMatchObject({ code: 2, err: expect.stringContaining(text) });
    expect(broker.attempts).toBe(0);
  },
);
