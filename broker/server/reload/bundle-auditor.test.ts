import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { bundleJson, x509Key } from '../../../test/fakes/identity/bundles.ts';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { createTestPki, type TestPki } from '../../../test/fakes/pki.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { Fetch } from '../../identity/bundles/fetcher/protocol.ts';
import { parseConfig } from '../config/config.ts';
import { TrustBundleAuditor } from './bundle-auditor.ts';
import { TrustSources } from './trust-sources.ts';

const root = (name: string) => createTestPki({ trustDomain: 'partner.org', subject: `CN=${name}` });
const [stolen, good, next] = [await root('stolen'), await root('good'), await root('next')];
const YAML = `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]
trust_domains:
  - name: partner.org
    bundle_file: bundle.pem
    endpoint: { url: "https://partner.org", profile: https_spiffe, spiffe_id: "spiffe://partner.org/server" }
`;
let directory: string;
let entries: EntryDraft[];
const at = (name: string) => join(directory, name);

/** Starts the broker while an endpoint under the root `by` serves `roots`. Returns the names of the active roots. */
async function start(by?: TestPki, roots: readonly TestPki[] = [], sequence?: number): Promise<string> {
  const fetch: Fetch = async (_url, { ca = '' }) => {
    if (by === undefined || !ca.includes(by.rootPem.trim())) throw new Error('away, or not trusted');
    return Buffer.from(bundleJson(roots.map(x509Key), sequence));
  };
  const config = { ...parseConfig(Buffer.from(YAML), { file: at('lastmile.yaml') }), state: at('state') };
  const ignore = () => undefined;
  const trust = await TrustSources.read(config, { fetch, now: Date.now, log: ignore, changed: ignore });
  await trust.connect();
  await new TrustBundleAuditor(() => trust, ignore).open({
    append: async (draft) => entries.unshift(draft),
    reader: {
      query: async ({ credential }) =>
        entries.filter((one) => one.credential === credential).map((entry) => ({ entry })),
    },
  });
  await trust.close();
  return trust
    .bundleOf('partner.org')
    .roots.map(({ subject }) => subject.slice(3))
    .join();
}

beforeEach(async () => {
  [directory, entries] = [mkdtempSync(join(tmpdir(), 'lastmile-record-')), []];
  writeFileSync(at('bundle.pem'), stolen.rootPem + good.rootPem, { mode: 0o600 });
  await start(good, [stolen, good], 1);
  cpSync(at('state'), at('backup'), { recursive: true });
  await start(good, [good, next], 2);
});
afterEach(() => rmSync(directory, { recursive: true }));

test('a normal restart keeps the federated trust bundle and writes no audit entry', async () => {
  expect([await start(), await start(next, [good, next], 2), entries.length]).toEqual([
    'good,next',
    'good,next',
    2,
  ]);
});

describe.each([
  ['restored from an old backup', () => cpSync(at('backup'), at('state'), { recursive: true })],
  ['lost', () => rmSync(at('state'), { recursive: true })],
])('a federated trust bundle after the state directory is %s', (_name, damage) => {
  beforeEach(damage);

  test.each([
    ['the endpoint is down', () => start()],
    ['the endpoint serves the old bundle', () => start(good, [stolen, good], 1)],
    ['an attacker uses it to impersonate the endpoint', () => start(stolen, [stolen, good], 99)],
  ])('a root CA that was removed from the bundle stays untrusted when %s', async (_when, begin) => {
    expect([await begin(), await start()]).toEqual(['good', 'good']);
    expect(await start(good, [good, next], 2)).toBe('good,next');
  });

  test('a changed bundle_file resets the trusted roots', async () => {
    writeFileSync(at('bundle.pem'), next.rootPem);
    expect(await start(next, [next], 1)).toBe('next');
  });
});
