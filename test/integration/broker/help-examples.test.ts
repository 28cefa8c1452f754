// @module-tag slow

import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { examplesOf, VERBS, words } from '../../conformance/lastmile-program.ts';
import { type Ended, typeIn } from '../../fakes/commands/terminal.ts';
import { copyLiveLog } from '../../fakes/instance/live-files.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { KEY, startTreasury, type Treasury } from '../approvals/treasury.ts';

/**
 * Runs the `--help` examples in order against the instance that `npm start` creates, plus three approvers that its
 * policy omits.
 */

/** Commands that are skipped here, with the reason. Each has its own tests. */
const ELSEWHERE: Readonly<Record<string, string>> = {
  'keys watch': 'does not end',
  'keys import': 'needs an object that other tools made',
  'keys take-off': 'needs a token that is gone',
  'keys confirm': 'needs a key with rotation.needs',
  'pin seal': 'needs age keys',
  'pin unseal': 'needs a share',
  'tokens unblock': 'needs a refused PIN',
  'tokens change-pin': 'needs a next PIN',
  'tokens accept': 'needs another token under a known label',
  'findings show': 'needs a finding',
  'findings acknowledge': 'needs a finding',
  'findings unexpect': 'needs the id of a pattern',
  'policy propose': 'needs governance',
  'policy trust': 'needs a rule for releases',
  'policy stage': 'needs a cluster',
  'policy abort': 'needs a cluster',
  'tenants show': 'needs a tenant',
  'tenants check': 'needs a tenant',
  'tenants apply': 'needs a tenant',
  'tenants compose': 'needs a tenant',
  'identity renew': 'needs a certificate from a bootstrap CA',
  'ca issue': 'needs a bootstrap CA',
  'ca replace': 'needs a bootstrap CA',
  'ca passphrase': 'needs a bootstrap CA',
  'ca renew': 'needs a bootstrap CA',
  'ca dismiss': 'needs a certificate that is due',
  'ca sign': 'needs a bootstrap CA',
  'cluster key': 'writes to /etc',
  'cluster found': 'needs a Kubernetes overlay',
  'cluster add': 'needs a cluster',
  'cluster remove': 'needs a cluster',
  'cluster final-log': 'needs a cluster',
  'cluster go-on': 'needs a cluster',
  'cluster rewrite-journal': 'needs a cluster',
  'cluster leave': 'needs a cluster',
  'audit impact': 'needs an issuer, and its list of runs',
  'audit evidence': 'needs a workload that has attested',
  'audit attest-broker': 'needs a broker with a TPM',
  console: 'does not end',
  'client sso': 'needs an OpenID provider',
  login: 'needs an OpenID provider',
  'audit monitor': 'does not end',
  'audit collect-yubihsm': 'does not end',
  'audit origins': 'needs the logs of two brokers',
  'audit copy': 'needs the directory of a production log',
  'audit fsck': 'needs an archive',
  'audit restore': 'needs an archive',
  'audit accept': 'needs a log that was cut, and no broker',
  'audit accept-gap': 'needs a log with a gap',
  'approvals watch': 'does not end',
  'approvals accept-state': 'needs a state that the log contradicts',
  init: 'makes the instance',
  serve: 'is what runs',
  upgrade: 'needs a second build',
  drain: 'ends the instance',
  restore: 'needs a machine without a state',
  demo: 'is npm start itself',
  doctor: 'needs no instance',
};

/** Single examples that are skipped here. */
const EXAMPLES_ELSEWHERE = [
  // Needs jarsigner, so agent-pkcs11-tools.test.ts runs it.
  'lastmile audit find --signature app.jar',
  // Needs an HSM that attests, as in the journey key-attestation.
  'lastmile keys dossier payments/jwt --attestation pkc.p7b --attestation-root vendor-root.pem --require-attestation',
];

/** Exits with 1 here, because a development instance accepts none of its standing risks. */
const CHECK_EXAMPLE = 'lastmile status --check';
/** Exits with 5 here, because a development instance publishes no CRL. */
const REVOKE_EXAMPLE = 'lastmile certificates revoke api.pem';

const PRETENDED_ID = '1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1';

let treasury: Treasury;
let cwd: string;
let approvals: { readonly approved: string; readonly rejected: string; readonly withdrawn: string };
/** Maps the examples' placeholders to real values. */
const here = new Map<string, string>();

beforeAll(async () => {
  treasury = await startTreasury();
  cwd = mkdtempSync(join(tmpdir(), 'lastmile-examples-'));
  symlinkSync(treasury.instance.directory, join(cwd, '.lastmile'));
  const policy = readFileSync(join(cwd, '.lastmile/policy.yaml'), 'utf8');
  const files = {
    'README.md': '# A file\n',
    'vendor-root.pem': readFileSync(join(cwd, '.lastmile/pki/ca.crt'), 'utf8'),
    'report.pdf': 'x'.repeat(100_000),
    'body.json': '{"paid":true}',
    'claims.json': '{"aud":"https://bank.example"}',
    'statement.json': JSON.stringify({
      _type: 'https://in-toto.io/Statement/v1',
      subject: [{ name: 'api', digest: { sha256: 'ab'.repeat(32) } }],
      predicateType: 'https://slsa.dev/provenance/v1',
      predicate: {},
    }),
    'policy.yaml': `${policy}\n# proposed\n`,
    'policy.new.yaml': policy.replace('365d', '90d'),
    'policy-cases.yaml': `version: 1
cases:
  - name: the API signs
    workload: spiffe://example.org/ns/payments/sa/api
    key: payments/jwt
    operation: sign
    algorithm: ES256
    expect: allow
`,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text);
  here.set('~/.ssh/id_ed25519_sk', `${join(treasury.ssh.directory, 'alice')} --yes`);
});

afterAll(async () => {
  rmSync(cwd, { recursive: true, force: true });
  await treasury?.instance.stop();
});

const runPatiently = (argv: readonly string[], stdin = ''): Promise<Ended> => typeIn(cwd, argv, stdin);

/** Runs a line as a shell would, including a leading `echo … |` and a trailing `> FILE`. */
async function runLine(line: string): Promise<Ended> {
  const [, stdin = ''] = /^echo '(.*?)' \|/.exec(line) ?? [];
  let own = line.slice(line.indexOf('lastmile '));
  for (const [pretended, real] of here) own = own.replaceAll(pretended, real);
  const ended = await runPatiently(words(own).slice(1), stdin);
  const [, file] = / > (\S+)$/.exec(line) ?? [];
  if (file !== undefined) {
    // `~` is not expanded, so the examples of `completion` also write below `cwd`.
    mkdirSync(dirname(join(cwd, file)), { recursive: true });
    writeFileSync(join(cwd, file), ended.out);
  }
  return ended;
}

async function ask(content: string): Promise<string> {
  const asked = await runPatiently(
    ['sign', KEY, '--algorithm', 'ES256', '--as', 'payments', '--json'],
    content,
  );
  const { error } = JSON.parse(asked.err) as { error: { approval: string } };
  return error.approval;
}

async function addRule(terms: string): Promise<void> {
  const file = join(cwd, '.lastmile/policy.yaml');
  const rule = `  - { workloads: [spiffe://example.org/ns/payments/sa/api], ${terms} }`;
  writeFileSync(file, readFileSync(file, 'utf8').replace('\nrules:\n', `\nrules:\n${rule}\n`));
  expect(await runPatiently(['policy', 'reload'])).toMatchObject({ code: 0 });
}

/** Setup that runs once, before the first example with the given prefix. */
const BEFORE: Readonly<Record<string, () => Promise<void> | void>> = {
  'lastmile sign-certificate payments/ca api.csr': async () => {
    const indented = readFileSync(join(cwd, 'ca.pem'), 'utf8').trimEnd().replaceAll('\n', '\n      ');
    const file = join(cwd, '.lastmile/policy.yaml');
    const profile = `  - id: web-server
    issuer: |
      ${indented}
    subject: { CN: "*" }
    names: { dns: ["*.example"] }
    validity: { max: 90d }
    keyUsage: [digitalSignature]
    extKeyUsage: [serverAuth]
`;
    writeFileSync(
      file,
      readFileSync(file, 'utf8')
        .replace('\nrules:\n', `${profile}\nrules:\n`)
        .replace('profiles: [root]', 'profiles: [root, web-server]'),
    );
    expect(await runPatiently(['policy', 'reload'])).toMatchObject({ code: 0 });
    execFileSync(
      'openssl',
      [
        ...[
          'req',
          '-new',
          '-newkey',
          'ec',
          '-pkeyopt',
          'ec_paramgen_curve:P-256',
          '-nodes',
          '-keyout',
          'api.key',
        ],
        ...['-subj', '/CN=api.example', '-addext', 'subjectAltName=DNS:api.example', '-out', 'api.csr'],
      ],
      { cwd, stdio: 'ignore' },
    );
  },
  'lastmile sign-jwt payments/statements payload.json': async () => {
    const iat = Math.floor(Date.now() / 1000);
    writeFileSync(join(cwd, 'payload.json'), JSON.stringify({ iat, exp: iat + 600 }));
    await addRule(
      'id: payloads, keys: [payments/statements], operations: [sign-jwt], jwt: { finishedPayload: true }',
    );
  },
  'lastmile sign-ssh-certificate': async () => {
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', join(cwd, 'id_ed25519')]);
    const create = ['keys', 'create', 'ssh/user-ca', '--purpose', 'sign', '--algorithm', 'ES256'];
    expect(await runPatiently(create)).toMatchObject({ code: 0 });
    await addRule(
      'id: ssh, keys: [ssh/user-ca], operations: [sign-ssh-certificate], ssh: { principals: [deploy], maxLifetime: 1h, extensions: [permit-pty] }',
    );
  },
  'lastmile client add erin': () => {
    const request = 'req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=erin';
    execFileSync('openssl', words(`${request} -keyout erin.key -out erin.csr`), { cwd, stdio: 'ignore' });
  },
  'lastmile client add sam': () =>
    void execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', join(cwd, 'sam.key')]),
  // The later examples replace the policy, which would need this quorum's votes.
  'lastmile workload add release': () => void here.set('security=1,engineering=1', 'treasury=2 --dry-run'),
  'lastmile freeze claim': async () => {
    await editYaml(treasury.instance, (yaml) =>
      yaml.setIn(['attestation', 'hardware'], [{ name: 'fleet', type: 'nitro', pcrs: [7] }]),
    );
    expect(await runPatiently(['config', 'reload'])).toMatchObject({ code: 0 });
    here.set('$PCR7', 'ab'.repeat(48));
  },
  // A cut-off would refuse the certificate that the later examples use, so it goes to another workload and incident.
  'lastmile unfreeze workload spiffe://example.org/ns/payments/sa/api --new-credentials': async () => {
    const freeze = 'freeze workload spiffe://example.org/ns/payments/sa/batch --reason drill';
    expect(await runPatiently(words(freeze))).toMatchObject({ code: 0 });
    here.set('api --new-credentials --reason "INC-12', 'batch --new-credentials --reason "drill');
  },
  'lastmile re-encrypt': async () => {
    mkdirSync(join(cwd, 'archive'));
    const encrypt = ['encrypt', 'payments/data', 'README.md', '--out', 'archive/readme', '--as', 'payments'];
    expect(await runPatiently(encrypt)).toMatchObject({ code: 0 });
  },
  // The previous example is already rotating that key.
  'lastmile keys rotate payments/jwt --algorithm': () =>
    void here.set('payments/jwt --algorithm', 'billing/invoices --algorithm'),
  'lastmile keys destroy payments/data@1': async () => {
    for (const step of [
      ['prepare', 'payments/data'],
      ['activate', 'payments/data@2'],
      ['deactivate', 'payments/data@1'],
    ])
      expect(await runPatiently(['keys', ...step, '--reason', 'a test'])).toMatchObject({ code: 0 });
    const { out } = await runPatiently(['keys', 'outstanding', 'payments/data@1', '--json']);
    here.set('--abandon 12', `--abandon ${(JSON.parse(out) as { total: number }).total}`);
  },
  'lastmile keys csr': async () => {
    expect(await runPatiently(['keys', 'prepare', 'payments/ca', '--reason', 'a test'])).toMatchObject({
      code: 0,
    });
  },
  'lastmile receipt': async () => {
    const signed = await runPatiently(['sign', 'payments/jwt', 'README.md', '--as', 'payments', '--json']);
    const { log } = JSON.parse(signed.out) as { log: { leafIndex: number } };
    here.set(' 17 ', ` ${log.leafIndex} `);
  },
  'lastmile policy apply': () => {
    const active = readFileSync(join(cwd, '.lastmile/policy.yaml'), 'utf8');
    writeFileSync(join(cwd, 'next.yaml'), `${active}# applied\n`);
  },
  'lastmile policy activate': async () => {
    const { out } = await runPatiently(['policy', 'history', '--json']);
    const { activations } = JSON.parse(out) as { activations: { policyHash: string }[] };
    here.set('sha256:HEX', activations[0]!.policyHash);
  },
  // The example of `tokens move` is already rotating the log key.
  'lastmile audit rotate-key': async () => {
    const rollBack = 'keys rotation roll-back lastmile/log --reason test';
    expect(await runPatiently(words(rollBack))).toMatchObject({ code: 0 });
  },
  'lastmile audit verify': async () => {
    expect(await runPatiently(['audit', 'verifier-key', '--out', 'log.vkey'])).toMatchObject({ code: 0 });
    mkdirSync(join(cwd, 'kept'), { recursive: true });
    const kept = await runPatiently(['audit', 'checkpoint', '--out', 'kept/checkpoint.2026-11-01']);
    expect(kept).toMatchObject({ code: 0 });
    copyLiveLog(join(cwd, '.lastmile/audit'), join(cwd, 'evidence'));
    here.set('/mnt/evidence/log', 'evidence');
  },
  'lastmile audit verify --dossier': async () => {
    const dossier = await runPatiently(['keys', 'dossier', 'payments/jwt', '--out', 'dossier.html']);
    expect(dossier).toMatchObject({ code: 0 });
  },
  'lastmile approvals list': async () => {
    expect(
      await runPatiently(['keys', 'create', KEY, '--purpose', 'sign', '--algorithm', 'ES256']),
    ).toMatchObject({
      code: 0,
    });
    // Open all three first, because a rejection rate-limits the requester.
    approvals = { approved: await ask('one'), rejected: await ask('two'), withdrawn: await ask('three') };
    here.set(PRETENDED_ID, approvals.approved);
  },
  'lastmile approvals approve 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as bob': async () => {
    const document = readFileSync(join(cwd, 'act.json'), 'utf8');
    writeFileSync(join(cwd, 'act.json.sig'), await treasury.signJws(document));
  },
  // The example's date is before this instance's log begins.
  'lastmile audit access-review': () => void here.set('--at 2026-03-01', `--at ${new Date().toISOString()}`),
  'lastmile approvals reject': () => void here.set(PRETENDED_ID, approvals.rejected),
  'lastmile approvals wait': () => void here.set(PRETENDED_ID, approvals.approved),
  'lastmile approvals withdraw': () => void here.set(PRETENDED_ID, approvals.withdrawn),
};

describe('--help examples in a development instance', () => {
  const own = VERBS.filter(({ isGroup }) => !isGroup);
  const done = new Set<string>();

  it.each(own.filter(({ path }) => ELSEWHERE[path] === undefined))(
    'runs the examples of $path',
    async (verb) => {
      for (const line of examplesOf(verb).filter((one) => !EXAMPLES_ELSEWHERE.includes(one))) {
        const before = Object.keys(BEFORE).find((start) => line.startsWith(start) && !done.has(start));
        if (before !== undefined) {
          done.add(before);
          await BEFORE[before]!();
        }
        const { code, err } = await runLine(line);
        if (line === CHECK_EXAMPLE) {
          expect([code, err]).toEqual([1, expect.stringMatching(/need a person: .*log-not-witnessed/)]);
          continue;
        }
        if (line.startsWith(REVOKE_EXAMPLE)) {
          expect([code, err]).toEqual([5, expect.stringContaining('the revocation is recorded')]);
          continue;
        }
        expect([line, code, err.split('\nnext:')[0]]).toEqual([
          line,
          0,
          code === 0 ? expect.any(String) : '',
        ]);
      }
    },
  );

  it("every command that this test file skips or prepares for still appears in the CLI's help", () => {
    for (const path of Object.keys(ELSEWHERE)) expect(own.map((verb) => verb.path)).toContain(path);
    expect(own.flatMap(examplesOf)).toEqual(expect.arrayContaining(EXAMPLES_ELSEWHERE));
    expect(Object.keys(BEFORE).filter((start) => !done.has(start))).toEqual([]);
  });
});
