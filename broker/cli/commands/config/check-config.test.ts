import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { textForms } from '../../../../test/fakes/commands/text-forms.ts';
import { SMALLEST_CONFIG } from '../../../../test/fakes/instance/smallest-config.ts';
import { createTestPki } from '../../../../test/fakes/pki.ts';
import { flawedRule, soundRule } from '../../../../test/fakes/policy/findings.ts';
import { PolicyHistory } from '../../../server/policy/history.ts';
import { RecoveryHold } from '../../../server/policy/recovery-hold.ts';
import { Replica } from '../../../state/cluster/replica.ts';
import { openState } from '../../../state/open-state.ts';
import { PolicyRows } from '../../../state/tables/policy-rows.ts';
import { checkConfig } from './check-config.ts';

const directory = mkdtempSync(join(tmpdir(), 'lastmile-check-'));
afterAll(() => rmSync(directory, { recursive: true }));
const put = (name, content) => writeFileSync(join(directory, name), content, { mode: 0o600 });
const warnings = async () => (await checkConfig(join(directory, 'lastmile.yaml'))).warnings;

const pki = await createTestPki({ trustDomain: 'example.org' });
const svid = await pki.issue({ spiffeId: 'spiffe://example.org/lastmile/broker' });
const json = (key) => JSON.stringify({ keys: [key] }, null, 1);
const FILES = {
  'lastmile.yaml': `${SMALLEST_CONFIG}tokens: [{ name: a, module: ${directory}/pin, label: a, directory: ., pin: { file: pin } }]
trust_domains: [{ name: partner.example, bundle_file: partner.json }]
attestation:
  audience: https://lastmile.example.org
  issuers:
    - { name: a, type: oidc, issuer: "https://a.example", jwks_file: a.jwks, spiffe_id: "spiffe://example.org/a/{sub}" }
    - { name: b, type: oidc, issuer: "https://b.example", jwks_url: "https://b.example", jwks_ca: ca.pem, spiffe_id: "spiffe://example.org/b/{sub}" }`,
  'policy.yaml': 'version: 1\nrules: []',
  'bundle.pem': pki.rootPem,
  'ca.pem': pki.rootPem,
  'broker.pem': svid.certificatePem,
  'broker.key': svid.keyPem,
  'partner.json': json({ kty: 'EC', use: 'x509-svid', x5c: [pki.rootPem.replace(/-.*-|\s/g, '')] }),
  'a.jwks': json(generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' })),
  pin: '1234',
};
beforeEach(() => {
  for (const [name, text] of Object.entries(FILES)) put(name, text);
});

it.each(textForms('').map(([form], i) => [form, i]))(
  'accepts the configuration and every file that it refers to when saved as %s',
  async (_, i) => {
    for (const [name, text] of Object.entries(FILES)) put(name, textForms(`${text.trim()}\n`)[i][1]);
    expect(await warnings()).toEqual([]);
  },
);

it("warns if the broker's certificate does not verify, unless the bundle is not in a file", async () => {
  put('bundle.pem', (await createTestPki({ trustDomain: 'example.org', subject: 'CN=other' })).rootPem);
  expect(await warnings()).toEqual([expect.stringContaining("reject the broker's certificate")]);
  put('lastmile.yaml', FILES['lastmile.yaml'].replace(/trust_bundle: .*/, 'workload_api: {}'));
  expect(await warnings()).toEqual([]);
});

it.each([
  ['a.jwks', '<html>', /lastmile.yaml:\d+:\d+: attestation.issuers\[0\].jwks_file: /],
  ['ca.pem', pki.rootPem.replace(/^/gm, '  '), /jwks_ca: .*indented/],
  ['bundle.pem', pki.rootPem.replace(/^/gm, '  '), /bundle.pem: .*indented/],
  ['policy.yaml', 'version: 1\nrulez: []', /policy.yaml:2:1: unknown field/],
])(
  'the configuration check fails with an explanation if the file %s is invalid',
  async (name, text, message) => {
    put(name, text);
    await expect(warnings()).rejects.toThrow(message);
  },
);

it.each(['bundle.pem', 'ca.pem', 'broker.pem'])(
  'warns about a commented-out PEM block in %s',
  async (name) => {
    put(name, `#${pki.rootPem}\n${FILES[name]}`);
    expect(await warnings()).toEqual([expect.stringContaining(`${name}: the block at line 1 is not used`)]);
  },
);

it.each(Object.keys(FILES).filter((name) => name !== 'pin'))(
  'refuses a huge %s by its size',
  async (name) => {
    truncateSync(join(directory, name), 2 ** 36);
    await expect(warnings()).rejects.toThrow(/is larger than \d+ bytes/);
  },
);

it('checks a file in another directory against the files at its destination, which need not exist', async () => {
  const destination = join(directory, 'lastmile.yaml');
  const candidate = join(mkdtempSync(join(directory, 'staged-')), 'source');
  writeFileSync(candidate, FILES['lastmile.yaml']);
  rmSync(destination);
  await expect(checkConfig(candidate)).rejects.toThrow();
  await expect(checkConfig(candidate, destination)).resolves.toHaveProperty('sha256');
  put('ca.pem', 'no certificate');
  await expect(checkConfig(candidate, destination)).rejects.toThrow(/source:\d+:.*has no PEM certificate/);
});

it.each([
  ['{ mode: users }', 'needs the broker to be started as root'],
  ['{ mode: shared, uid: 4712 }', 'isolation.uid is 4712'],
])('only warns a user who could not start a broker with isolation %s', async (isolation, message) => {
  put('lastmile.yaml', `${FILES['lastmile.yaml']}\nisolation: ${isolation}`);
  // The files of root or of the real user pass the owner checks.
  const getuid = vi.spyOn(process, 'getuid').mockReturnValue(process.geteuid!() || 4711);
  onTestFinished(() => getuid.mockRestore());
  expect(await warnings()).toEqual([expect.stringContaining(message)]);
});

it.runIf(process.getuid?.() === 0)(
  'fails if the user in `isolation.uid` cannot read a file (needs root)',
  async () => {
    put('lastmile.yaml', `${FILES['lastmile.yaml']}\nisolation: { mode: shared, uid: 4712 }`);
    await expect(warnings()).rejects.toThrow('user id 4712 cannot read');
  },
);

describe('the policy file gets the verdict of the next start', () => {
  const state = join(directory, 'state');
  const policy = (...rules: object[]) => JSON.stringify({ version: 1, rules });
  const OLD = flawedRule('old-flaw');
  const NEW = flawedRule('new-flaw');

  /** Leaves the state open, as a running broker does. */
  async function activate(text: string, isGoverned = false) {
    mkdirSync(state, { mode: 0o700 });
    const store = await openState(state);
    onTestFinished(() => {
      store.close();
      rmSync(state, { recursive: true });
    });
    const history = await PolicyHistory.open(join(state, 'policies'));
    const hash = await history.keep(Buffer.from(text));
    new PolicyRows(store).settle({ hash, isGoverned });
    return { store, history, hash };
  }

  function offer(text: string) {
    put('policy.yaml', text);
    return warnings();
  }

  it('fails for any finding before the first start', async () => {
    await expect(offer(policy(OLD))).rejects.toThrow('`old-flaw`');
  });

  it('fails only for a finding that the active policy lacks, even if an earlier one had it', async () => {
    const { history } = await activate(policy(OLD));
    await history.keep(Buffer.from(policy(OLD, NEW)));
    for (const text of [policy(OLD), policy(soundRule('more'), OLD)]) {
      expect(await offer(text)).toEqual([expect.stringContaining('`old-flaw`')]);
    }
    await expect(offer(policy(OLD, NEW))).rejects.toThrow(/^[^\n]*`new-flaw`[^\n]*$/);
  });

  it('fails for an edit that would reset a count', async () => {
    const limited = (by: string) => policy({ ...soundRule('a'), limits: [{ max: 5, per: '1h', by }] });
    await activate(limited('key'));
    await expect(offer(limited('workload'))).rejects.toThrow('epoch');
  });

  it.each<[string, () => Promise<unknown>]>([
    ['under governance', () => activate(policy(), true)],
    ['in a cluster', async () => new Replica((await activate(policy())).store).found('cluster')],
    [
      'while a recovery holds the file back',
      async () => {
        const { history, hash } = await activate(policy());
        const superseded = await history.keep(Buffer.from(policy(NEW)));
        await (await RecoveryHold.open(join(state, 'policies'))).begin([superseded], hash, hash);
      },
    ],
  ])('only warns %s, where a start ignores the file', async (_, prepare) => {
    await prepare();
    expect(await offer(policy(NEW))).toEqual([expect.stringContaining('`new-flaw`')]);
  });

  it("only warns on a machine without the broker's data", async () => {
    put('lastmile.yaml', `${FILES['lastmile.yaml']}\ndata_id: "${randomUUID()}"`);
    expect(await offer(policy(NEW))).toContainEqual(expect.stringContaining('`new-flaw`'));
  });

  it('says so if it cannot read the state', async () => {
    mkdirSync(state, { mode: 0o700 });
    onTestFinished(() => rmSync(state, { recursive: true }));
    put('state/state.db', 'no database');
    expect(await offer(policy(NEW))).toEqual([
      expect.stringContaining('cannot compare it with the active policy'),
      expect.stringContaining('`new-flaw`'),
    ]);
  });
});
